// A loop that works only on the leader. Copy this file and sidecar.ts, put your work into charge(), and run:
//     npm install pg && DATABASE_URL=postgres://USER@HOST/DB node loop.ts

import pg from 'pg'
import { poll, untilSigterm } from './sidecar.ts'

/** A transaction that fails if a larger token has passed this fence. Never pause for 5 s in it. */
async function guarded<T> (fence: string, token: number, signal: AbortSignal, work: (db: pg.Client) => Promise<T>): Promise<T> {
  const db = new pg.Client({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 2000 })
  db.on('error', () => {}) // a broken connection fails the next query, and must not end the process
  await db.connect()
  const disconnect = () => void db.end() // rolls back, and fails a query that hangs, since pg takes no signal
  signal.addEventListener('abort', disconnect)
  try {
    signal.throwIfAborted()
    await db.query('BEGIN')
    await db.query("SET LOCAL idle_in_transaction_session_timeout = '5s'")
    await db.query("CALL gavel_guard($1, $2, evict_after => '1s')", [fence, token])
    const result = await work(db)
    if ((await db.query('COMMIT')).command !== 'COMMIT') throw new Error('a statement has failed, so nothing was stored')
    return result
  } finally {
    signal.removeEventListener('abort', disconnect)
    disconnect()
  }
}

const charge = (token: number, signal: AbortSignal) => guarded('billing', token, signal, async db => {
  await db.query('INSERT INTO charge SELECT count(*) + 1, $1 FROM charge', [token]) // read and write only in here
})

await untilSigterm(stop => poll(stop, { work: '20s' }, charge))
process.exit()
