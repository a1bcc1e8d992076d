import { Gavel } from 'gavel-sidecar-client'
import { FakeGavel } from 'gavel-sidecar-client/fake'

async function main (): Promise<void> {
  let running
  {
    await using fake = new FakeGavel()
    running = fake.run(() => {}) // a follower waits until it is closed
  }
  await running

  await using gavel = new Gavel({ timeoutMs: 10_000 })
  gavel.onChange(() => {}) // keeps the process alive until the client is closed
  console.log(`token ${await gavel.token()}`)
  await gavel.job('import', 60_000, () => console.log('work'), { now: true })
}

main()
