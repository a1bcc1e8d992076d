// A billing service with a loop, a job and a lock. README.md says how to run it.

import { createServer } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import pg from 'pg'
import { Gavel } from './gavel.mjs'

const { DATABASE_URL, PAYMENTS_URL, PORT = 8080, REPORT_MS = 3_600_000 } = process.env
const gavel = new Gavel()
const stopping = new AbortController()
const sleep = (ms, signal) => setTimeout(ms, null, { signal }).catch(() => {})

const pool = new pg.Pool({ connectionString: DATABASE_URL, connectionTimeoutMillis: 2000, query_timeout: 10_000 })
pool.on('error', console.error) // or a closed connection ends the process
pool.on('connect', db => db.on('error', console.error))

async function guarded (fence, token, work) {
  const db = await pool.connect()
  try {
    await db.query('BEGIN')
    // These two timeouts end a frozen replica's transaction.
    await db.query("SET LOCAL idle_in_transaction_session_timeout = '5s'")
    await db.query("CALL gavel_guard($1, $2, evict_after => '1s')", [fence, token])
    const result = await work(db)
    await db.query('COMMIT')
    db.release()
    return result
  } catch (error) {
    db.release(true) // disconnects, which rolls back
    throw error
  }
}

// Returns false if there is no such invoice.
const charge = (fence, token, id) => guarded(fence, token, async db => {
  const { rows: [invoice] } = await db.query('SELECT paid FROM invoice WHERE id = $1 FOR UPDATE', [id])
  if (invoice && !invoice.paid) {
    const reply = await fetch(PAYMENTS_URL, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json', 'Idempotency-Key': `invoice-${id}` },
      body: JSON.stringify({ invoice: id }),
      signal: AbortSignal.timeout(4000) // below the transaction's idle timeout
    })
    const text = await reply.text()
    if (!reply.ok) throw new Error(`invoice ${id}: ${text}`)
    await db.query('UPDATE invoice SET paid = true WHERE id = $1', [id])
  }
  return Boolean(invoice)
})

async function loop ({ signal, require }) { // require() returns the token, or throws
  while (!signal.aborted) {
    try {
      const { rows } = await pool.query('SELECT id FROM invoice WHERE NOT paid AND due <= now() ORDER BY random() LIMIT 100')
      for (const { id } of rows) await charge('billing', require(), id).catch(console.error)
    } catch (error) {
      console.error(error)
    }
    await sleep(1000, signal)
  }
}

const report = ({ token, due }) => guarded('job/report', token, db => db.query(
  'INSERT INTO report SELECT $1, count(*) FROM invoice WHERE NOT paid ON CONFLICT DO NOTHING', [due]
))

async function schedule (period) { // keeps calling, so that a run that has failed is repeated
  while (!stopping.signal.aborted) {
    await gavel.job('report', period, report, { due: '00:00Z' }).catch(console.error)
    await sleep(Math.min(period / 10, 60_000), stopping.signal)
  }
}

async function answer ({ method, url }) {
  if (stopping.signal.aborted) return 503
  if (url === '/health') return 200
  const id = Number(/^\/pay\/(\d{1,9})$/.exec(url)?.[1])
  if (method !== 'POST' || !id) return 404
  try {
    // Make it due, so that the loop pays it if this request fails.
    await pool.query('UPDATE invoice SET due = now() WHERE id = $1 AND due > now()', [id])
    const name = `invoice-${id}`
    const found = await gavel.lock(name, ({ require }) => charge(`lock/${name}`, require(), id), { waitMs: 5000 })
    return found ? 204 : 404
  } catch (error) {
    console.error(error)
    return error.name === 'LockBusy' ? 409 : 503 // the caller may retry
  }
}

const requests = new Set()
const server = createServer((request, reply) => {
  const done = answer(request).then(status => reply.writeHead(status).end()).finally(() => requests.delete(done))
  requests.add(done)
}).listen(PORT)
const background = [gavel.run(loop), schedule(Number(REPORT_MS))]

process.on('SIGTERM', async () => {
  stopping.abort()
  server.close()
  await Promise.all(requests) // first, because close() also cancels work under a lock
  await gavel.close()
  await Promise.all(background)
  process.exit()
})
