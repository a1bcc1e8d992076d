// Node test program for ../languages.py: program.mjs SOCKET ELECTION
import { appendFileSync, existsSync, readFileSync, writeSync } from 'node:fs'
import { createInterface } from 'node:readline'

const { Gavel } = await import(`${process.env.GAVEL_CLIENTS}/node/gavel.mjs`)
const gavel = new Gavel({ path: process.argv[2], election: process.argv[3] })
let finish = { promise: null, now: null }
const renew = () => { finish.promise = new Promise((resolve) => { finish.now = resolve }) }
renew()

let go // lets onRevoke return
const mayGo = new Promise((resolve) => { go = resolve })
const throws = 'THROWS' in process.env // every callback fails
if (throws) process.on('uncaughtException', () => say('failed'))
const sayAndThrow = (...words) => {
  say(...words)
  if (throws) throw new Error(words)
}
const say = (...words) => writeSync(1, words.join(' ') + '\n')
const nowNs = () => BigInt(readFileSync('/proc/uptime', 'latin1').split(' ')[0].replace('.', '')) * 10000000n

async function work ({ token, signal }) {
  say('started', token, nowNs())
  if (process.env.EXITS) throw 'not an Error'
  const aborted = new Promise((resolve) => signal.addEventListener('abort', resolve))
  if (!signal.aborted) await Promise.race([aborted, finish.promise])
  if (signal.aborted) say('cancelled', token, nowNs())
  await finish.promise
  renew()
  say('stopped', token, nowNs())
  if (process.env.FAILS) throw new RangeError('as the test wants')
  return 'returned'
}

async function workOnJob ({ token, due = '' }) {
  say('working', token, due)
  if (process.env.EXITS) throw 'not an Error'
  await finish.promise
  renew()
  if (process.env.FAILS) throw new RangeError('as the test wants')
}

function runJob () {
  const timeoutMs = Number(process.env.JOB_TIMEOUT_MS ?? 60000)
  const periodMs = Number(process.env.JOB_PERIOD_MS ?? 60000)
  const options = process.env.JOB_OPTIONS ? { overlap: true, overdueAfterMs: 345_600_000 } : {}
  options.retries = process.env.JOB_RETRIES
  options.due = process.env.JOB_DUE
  gavel.job(process.env.JOB_NAME ?? 'import', periodMs, workOnJob, { timeoutMs, ...options }).then((ran) => say('job', ran),
    (e) => e.name === 'Undecided' ? say('job', 'undecided', e.message) : say('job', e.name === 'RangeError' ? 'failed' : e))
}

async function schedule () {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 1000 - Date.now() % 1000))
    const due = Math.round(Date.now() / 1000)
    say('called', await gavel.job('tick', 1000, ({ token }) => appendFileSync(process.env.RUNS, `${due} ${token}\n`)))
  }
}

const verbs = {
  is_leader: async () => say('is_leader', await gavel.isLeader()),
  token: async () => say('token', await gavel.token() ?? '-'),
  require: async () => say('require', await gavel.requireLeader().catch((e) => e.name === 'NotLeader' ? 'not-leader ' + e.message : e)),
  holder: async () => {
    const holder = await gavel.holder()
    say('holder', ...holder ? [holder.identity, holder.isSelf, holder.address ?? ''] : ['-'])
  },
  problem: () => say('problem', ...gavel.problem ? [gavel.problem.code, gavel.problem.text] : ['-']),
  watch: () => gavel.onChange((leader, token) => {
    sayAndThrow('change', leader, token ?? '-')
    if (!leader) return
    while (existsSync(process.env.BLOCKER ?? '')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
  }),
  attach: () => gavel.attach(async (token) => {
    sayAndThrow('revoked', token, nowNs())
    if (process.env.SLOW) await mayGo
  }),
  attach_only: () => gavel.attach(),
  detach: async () => { await gavel.detach(); say('detached') },
  close: async () => { await gavel.close(); say('closed') },
  run: () => gavel.run(work).then((result) => say(result ?? 'refused'), () => say('refused')),
  job: runJob,
  schedule,
  finish: () => finish.now(),
  go: () => go(),
  churn: async () => {
    for (let i = 0; i < 25; i++) {
      gavel.attach()
      const ended = gavel.detach()
      gavel.attach()
      await Promise.all([ended, gavel.detach()])
    }
    say('churned')
  }
}
const lines = createInterface({ input: process.stdin })
lines.on('line', (line) => verbs[line.trim()]())
lines.on('close', () => process.exit(0))
