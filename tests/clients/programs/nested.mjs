// Node test program for ../test_node.py. Runs each case with a client of its own, and prints the warnings.
import { setTimeout as sleep } from 'node:timers/promises'

const { FakeGavel } = await import(`${process.env.GAVEL_CLIENTS}/node/gavel_fake.mjs`)
const forever = () => new Promise(() => {})
let nowMs = 0
Object.defineProperty(performance, 'now', { value: () => nowMs })
process.on('warning', ({ name, code, message }) => console.log(nowMs, name, code, message))

/** Moves the clock, and lets the clients' shorter timers fire. */
async function moveTo (ms) {
  nowMs = ms
  for (let i = 0; i < 2; i++) await sleep(110)
}

const nest = (gavel, name, options) => gavel.lock(name, () => gavel.lock(name, forever, options), options)
let endFirstTurn
const cases = [
  (gavel) => ['first', 'second'].map((name) => nest(gavel, name)),
  (gavel) => nest(gavel, 'limited', { waitMs: 600_000 }),
  (gavel) => [1, 2].map(() => nest(gavel, 'slots', { slots: 2 })),
  (gavel) => gavel.lock('turns', () => { // the client holds it all the time, but not with the same call
    for (let i = 0; i < 2; i++) gavel.lock('turns', forever)
    return new Promise((resolve) => { endFirstTurn = resolve })
  }),
  (gavel) => {
    gavel.holdLock('elsewhere')
    gavel.lock('here', () => gavel.lock('elsewhere', forever))
  }
]
for (const start of cases) start(new FakeGavel())
await moveTo(0)
await moveTo(2900)
endFirstTurn()
await moveTo(2900)
for (const ms of [3000, 62_000, 63_000, 200_000]) await moveTo(ms)
process.exit()
