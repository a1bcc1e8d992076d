// Node program for ../test_fakes.py: fakes.mjs FOLDER mjs|cjs PLATFORM fake|real
const [folder, extension, platform, mode] = process.argv.slice(2)
Object.defineProperty(process, 'platform', { value: platform })
if (platform === 'win32') for (const name of ['getuid', 'geteuid', 'getgid', 'getegid', 'getgroups']) delete process[name]

const { Gavel, Undecided } = await import(`${folder}/gavel.${extension}`)
const { FakeGavel } = await import(`${folder}/gavel_fake.${extension}`)

const NAME = 'order 42'
const say = (...words) => console.log(words.join(' '))
const never = () => new Promise(() => {})

class Queue {
  #values = []
  #wake = () => {}

  put = (value) => {
    this.#values.push(value)
    this.#wake()
  }

  async get () {
    if (!this.#values.length) await new Promise((resolve) => { this.#wake = resolve })
    return this.#values.shift()
  }
}

async function leadership (fake) {
  say('new', await fake.isLeader(), (await fake.holder()).isSelf)
  const first = fake.lead()
  say('lead', await fake.isLeader(), (await fake.holder()).isSelf, await fake.token() === first)
  fake.follow()
  say('follow', await fake.isLeader())
  say('again', fake.lead() > first)
  const [changes, events] = [new Queue(), new Queue()]
  fake.onChange(changes.put)
  for (const change of ['follow', 'lead', 'lead', 'follow']) fake[change]()
  const told = []
  while (told.length < 6) told.push(Number(await changes.get()))
  say('changes', ...told)

  let runs = 0
  const running = fake.run(async (current) => {
    events.put(current)
    if (++runs === 1) await new Promise((resolve) => current.signal.addEventListener('abort', resolve))
  })
  let token = fake.lead()
  const [leads, current] = [await fake.isLeader(), await events.get()]
  say('run', leads, current.token === token)
  fake.follow()
  say('cancelled', current.signal.aborted, await fake.isLeader())
  token = fake.lead()
  say('rerun', (await events.get()).token === token)
  await running
  fake.attach(events.put)
  const before = await fake.isLeader()
  fake.follow()
  say('revoked', before, await events.get() === token)
  await fake.detach()
}

async function jobs (fake) {
  const tokens = []
  const job = (name) => fake.job(name, 3_600_000, ({ token }) => tokens.push(token))
  say('job', await job('a'), await job('a'), tokens[1] > tokens[0])
  fake.skipJob('a')
  say('skip', await job('b'), await job('a'), await job('a'))
  say('retries', await fake.job('a', 3_600_000, () => {}, { retries: 3 }))
  for (let call = 0; call < 2; call++) {
    await fake.job('a', 3_600_000, ({ due }) => say('due', due), { due: 'any time' })
    fake.setDue('2027-01-08T01:00:00.000Z')
  }
}

async function locks (fake) {
  // The result of the work, or the code of the error.
  const locked = (options, work = ({ require }) => require()) =>
    fake.lock(NAME, work, { waitMs: 0, ...options }).catch((error) => error.code)
  say('lock', await locked() < await locked())
  fake.holdLock(NAME)
  const waiting = locked({ waitMs: Infinity })
  say('held', await locked(), await locked({ waitMs: 50 }))
  fake.freeLock(NAME)
  say('freed', await waiting > 0)

  const nest = async ({ slot }) => `${slot} ${await locked({ slots: 2 }, nest)}`
  say('slots', await locked({ slots: 2 }, nest))
  say('other', await locked({ slots: 2 }, () => locked({ slots: 3 })))
  let noticed
  const code = await locked({}, ({ signal }) => {
    fake.loseLock(NAME)
    noticed = signal.aborted
  })
  say('lost', noticed, code)
  say('relock', await locked() > 0)
}

/** None of this may keep the process alive. */
async function abandon (fake) {
  fake.lead()
  fake.run(never)
  fake.lock(NAME, never)
  fake.lock(NAME, never)
  await fake.isLeader()
}

/** Applications test their schedules with timers that stand still. */
async function withoutTimers (fake) {
  const { setTimeout, setImmediate } = globalThis
  globalThis.setTimeout = globalThis.setImmediate = () => ({ unref () {} })
  await fake.isLeader()
  await fake.job('a', 1000, () => fake.lock(NAME, () => {}))
  Object.assign(globalThis, { setTimeout, setImmediate })
}

async function real (gavel) {
  say('is_leader', await gavel.isLeader())
  say('problem', gavel.problem.code, gavel.problem.text)
  await gavel.run(never).catch((error) => say('run', error.message))
  await gavel.job('a', 3_600_000, never).catch((error) => error instanceof Undecided && say('job', error.message))
  await gavel.lock(NAME, never).catch((error) => say('lock', error.code, error.message))
}

if (mode === 'real') {
  await real(new Gavel())
} else {
  await withoutTimers(new FakeGavel())
  const fake = new FakeGavel()
  for (const part of [leadership, jobs, locks, abandon]) await part(fake)
}
