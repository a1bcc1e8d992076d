// Uses deploy/example/sidecar.ts. sidecar_files.py describes its arguments and output.

import { readFileSync, writeSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { Busy, keepCalling, lock, makeUp, poll, untilSigterm } from './sidecar.ts'

const { NAME = '', DUE = '', WORK_S, MAX_TIME_S, WAIT_S } = process.env
const say = (...words: unknown[]) => void writeSync(1, `${performance.timeOrigin + performance.now()} ${words.join(' ')}\n`)

async function work (kind: string, token: number, signal: AbortSignal, due = ''): Promise<void> {
  say('begin', kind, token, due)
  for (let order; (order = readFileSync(kind, 'utf8')) !== 'finish'; await delay(50)) {
    if (order === 'fail') throw new Error('as ordered')
    if (order === 'exit') process.exit(3)
    if (order === 'misuse') await lock('', { wait: '0s' }, () => {})
    if (order === 'work' && signal.aborted) return say('cancelled', kind, token)
  }
  say('end', kind, token)
}

const schedule = { oncePer: '1d', due: DUE, maxTime: `${MAX_TIME_S}s` }
const run = (token: number, due: string, signal: AbortSignal) => work('job', token, signal, due)
const tasks: Record<string, (stop: AbortSignal) => unknown> = {
  poll: stop => poll(stop, { work: `${WORK_S}s` }, (token, signal) => work('poll', token, signal)),
  job: stop => keepCalling(stop, NAME, schedule, run),
  lock: () => lock(NAME, { wait: `${WAIT_S}s` }, ({ token, signal }) => work('lock', token, signal))
    .then(() => say('returned', 'lock'), error => say(error instanceof Busy ? 'busy' : 'failed', 'lock'))
}
if (process.argv[2] === 'make-up') await makeUp(NAME, schedule, process.argv[3], run)
else await untilSigterm(...process.argv.slice(2).map(kind => tasks[kind]))
