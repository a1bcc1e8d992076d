import { Gavel, Options } from './gavel.mjs'

/**
 * A client for unit tests. It needs no sidecar, and works on any system. It starts as a follower. A job runs at
 * each call, whatever its period, and a free lock is granted at once.
 *
 * It need not be closed: it keeps the process alive only during a wait for a lock that has waitMs.
 */
export class FakeGavel extends Gavel {
  /** Takes the options of Gavel, so that it can replace that class. It never opens the path. */
  constructor (options?: Options)

  /** Makes this replica leader with a new, larger token, and returns that. A leader first steps down. */
  lead (): number

  /** Ends leadership: checks say no, and the work of run() is cancelled. */
  follow (): void

  /** Makes the next call of this job find that another replica has run it. */
  skipJob (name: string): void

  /** From now on, the work of every job with `due` gets this due time, whichever one the call names. */
  setDue (due: string): void

  /** Lets another replica hold all slots of this lock until freeLock(). Local holders may finish first. */
  holdLock (name: string): void

  freeLock (name: string): void

  /** Takes this lock from its local holders, if any: their work is cancelled, and lock() rejects with LockLost. */
  loseLock (name: string): void
}
