import { Gavel } from 'gavel-sidecar-client'
import { FakeGavel } from 'gavel-sidecar-client/fake'

async function main (): Promise<void> {
  const gavel = new Gavel({ timeoutMs: 10_000 })
  // @ts-expect-error: the token may be null
  const token: number = await gavel.token()
  console.log(`token ${token}`)
  await gavel.job('import', 60_000, () => console.log('work'), { now: true })
  const fake = new FakeGavel()
  await fake.job('import', 60_000, () => {}, { retries: 3 })
  await fake.job('import', 60_000, ({ due }) => due.length, { due: '02:00Z', retries: 0 })
  // @ts-expect-error: only a call that names its due time gets one
  await fake.job('import', 60_000, ({ due }) => due)
  if (!(fake instanceof Gavel) || !await locked(fake)) throw new Error('the fake does not work')
}

export const locked = (gavel: Gavel): Promise<number> => gavel.lock('a', ({ require }) => require(), { slots: 2 })

main()
