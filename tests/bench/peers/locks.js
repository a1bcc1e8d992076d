// node locks.js MODULES LIBRARY ADDRESS: an application that uses named locks through one of LIBRARIES. Each line of
// its input is a call of one of TASKS in JSON. It prints each result as soon as it is known.
const { createRequire } = require('module')
const { createInterface } = require('readline')
const { setTimeout: sleep } = require('timers/promises')

const [modules, library, address] = process.argv.slice(2)
const TTL_MS = 10_000 // redlock has no default; this is that of the other two
const nowMs = () => Number(process.hrtime.bigint()) / 1e6 // the same clock in all processes
const peer = (name) => createRequire(modules + '/')(name)
const connect = (url) => new (peer('ioredis'))(url)

// Each makes a function that runs `work` under a lock. A call that gives up waiting is made again.
const LIBRARIES = {
  async gavel () {
    const { Gavel } = await import('../../../sidecar/clients/node/gavel.mjs')
    const gavel = new Gavel({ path: address })
    return (name, work) => gavel.lock(name, work)
  },

  async redlock () {
    const redlock = new (peer('redlock'))(address.split(',').map(connect))
    const again = (error) => { if (error.name !== 'LockError') throw error }
    return async (name, work) => {
      let lock
      while (!lock) lock = await redlock.lock(name, TTL_MS).catch(again)
      await work()
      await lock.unlock()
    }
  },

  async 'redis-semaphore' () {
    const { Mutex } = peer('redis-semaphore')
    const redis = connect(address)
    return async (name, work) => {
      const mutex = new Mutex(redis, name)
      while (!await mutex.tryAcquire());
      await work()
      await mutex.release()
    }
  },
}

let names = 0
const together = (count, caller) => Promise.all(Array.from({ length: count }, caller))

const TASKS = {
  async newNames (lock, callers, ms) {
    const [start, first] = [performance.now(), names]
    await together(callers, async () => {
      while (performance.now() < start + ms) await lock(`invoice:${process.pid}:${names++}`, () => {})
    })
    return { count: names - first, ms: performance.now() - start }
  },

  async oneName (lock, callers, ms, holdMs) {
    const end = nowMs() + ms
    const result = { grants: [], longestMs: 0 }
    await together(callers, async () => {
      for (let asked; (asked = nowMs()) < end;) {
        await lock('shared', () => {
          const now = nowMs()
          result.grants.push(now)
          result.longestMs = Math.max(result.longestMs, now - asked)
          return holdMs && sleep(holdMs)
        })
      }
    })
    return result
  },

  // The nanoseconds for an empty await, in the fastest of a few series. The first ones wait for Node's compiler.
  async emptyAwait () {
    const count = 50_000
    const series = async () => { for (let i = 0; i < count; i++) await null }
    let bestMs = Infinity
    for (let i = 0; i < 30; i++) {
      const start = nowMs()
      await series()
      bestMs = Math.min(bestMs, nowMs() - start)
    }
    return bestMs * 1e6 / count
  },

  // Takes the locks and keeps them. Returns when it had the last one.
  async hold (lock, ...held) {
    await Promise.all(held.map((name) => new Promise((resolve, reject) => {
      lock(name, () => new Promise(() => resolve())).catch(reject)
    })))
    return { names: held, ms: nowMs() }
  },
}

LIBRARIES[library]().then((lock) => {
  createInterface({ input: process.stdin }).on('close', () => process.exit()).on('line', async (line) => {
    const [task, ...values] = JSON.parse(line)
    console.log(JSON.stringify(await TASKS[task](lock, ...values)))
  })
})
