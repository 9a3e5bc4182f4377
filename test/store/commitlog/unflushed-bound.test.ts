/** Under async flush, stable but unflushed data stays within `maxUnflushedBytes` and `maxUnflushedMs`. */
import { fc, test } from '@fast-check/vitest'
import { expect } from 'vitest'
import { GroupCommit } from '../../../src/store/commitlog/group-commit.ts'
import { LOG_ORIGIN, type LogPosition } from '../../../src/store/common/log-position.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const MAX_BYTES = 1_000
const MAX_MS = 100

/** A `GroupCommit` on a disk that writes immediately and completes fsyncs on demand. */
class Harness {
  readonly clock = new ManualClock()
  readonly commit: GroupCommit
  readonly failures: string[] = []
  #syncs: { readonly end: number; readonly done: PromiseWithResolvers<void> }[] = []
  #written = 0
  #flushed = 0
  #index = 0
  #end = 0
  #mode: 'sync' | 'async' = 'async'
  /** The end offset and time of each write. */
  #writes: { readonly end: number; readonly atMs: number }[] = []

  constructor() {
    this.commit = new GroupCommit(
      {
        target: {
          write: (buffers, offset) => {
            this.#wrote(buffers, offset)
            return Promise.resolve()
          },
          writeDurable: async (buffers, offset) => {
            this.#wrote(buffers, offset)
            await this.#sync()
          },
          probe: () => Promise.resolve(),
          canOverlap: () => true,
          writeOverlapping: async (buffers, offset) => {
            this.#wrote(buffers, offset)
            return { durable: this.#sync() }
          },
          sync: () => this.#sync(),
          roll: () => Promise.resolve(),
          truncate: () => Promise.resolve(),
        },
        clock: this.clock,
        options: { mode: 'async', maxUnflushedBytes: MAX_BYTES, maxUnflushedMs: MAX_MS, retryMs: 10 },
        onFlushed: () => {},
        onWritten: () => {},
        onDiskFull: () => {},
        onFailed: (error) => this.failures.push(error.message),
      },
      LOG_ORIGIN,
    )
  }

  #wrote(buffers: readonly Buffer[], offset: number): void {
    this.#written = offset + buffers.reduce((sum, { length }) => sum + length, 0)
    this.#writes.push({ end: this.#written, atMs: this.clock.monotonicMs() })
  }

  #sync(): Promise<void> {
    const sync = { end: this.#written, done: Promise.withResolvers<void>() }
    this.#syncs.push(sync)
    return sync.done.promise
  }

  finishSync(): void {
    const sync = this.#syncs.shift()
    if (sync === undefined) return
    this.#flushed = Math.max(this.#flushed, sync.end)
    sync.done.resolve()
  }

  get isSyncing(): boolean {
    return this.#syncs.length > 0
  }

  setMode(mode: 'sync' | 'async'): void {
    this.#mode = mode
    this.commit.setMode(mode)
  }

  append(bytes: number): void {
    this.#index++
    this.#end += bytes
    const end: LogPosition = { ...LOG_ORIGIN, offset: this.#end, index: this.#index, term: 1 }
    this.commit.write(Buffer.alloc(bytes), end)
    const until = this.#end
    void Promise.resolve(this.commit.stable()).then(() => {
      expect(this.#written).toBeGreaterThanOrEqual(until)
      if (this.#flushed >= until) return
      if (this.#mode === 'sync') return
      const unflushed = this.#writes.filter(({ end: at }) => at > this.#flushed)
      if (until - this.#flushed > MAX_BYTES) this.failures.push(`${until - this.#flushed} bytes are not flushed`)
      const ageMs = this.clock.monotonicMs() - (unflushed[0]?.atMs ?? Infinity)
      if (ageMs > MAX_MS) this.failures.push(`not flushed for ${ageMs} ms`)
    })
  }

  async settle(): Promise<void> {
    for (let round = 0; round < 20; round++) await Promise.resolve()
  }
}

type Step = ['append' | 'wait', number] | ['sync' | 'durable' | 'lazy', 0]

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: fc.tuple(fc.constant('append' as const), fc.integer({ min: 1, max: 700 })) },
  { weight: 2, arbitrary: fc.tuple(fc.constant('wait' as const), fc.integer({ min: 1, max: 80 })) },
  { weight: 3, arbitrary: fc.tuple(fc.constant('sync' as const), fc.constant(0)) },
  { weight: 1, arbitrary: fc.tuple(fc.constant('durable' as const), fc.constant(0)) },
  { weight: 1, arbitrary: fc.tuple(fc.constant('lazy' as const), fc.constant(0)) },
)

/** A flush starts while a background fsync is in flight and another is due. */
const FLUSH_DURING_FSYNC: Step[] = [
  ['append', 1],
  ['wait', 50],
  ['append', 108],
  ['append', 392],
]

/** The async timer fires in sync mode, during the fsync started by the mode switch. */
const TIMER_IN_SYNC_MODE: Step[] = [
  ['append', 288],
  ['append', 33],
  ['append', 179],
  ['wait', 40],
  ['append', 1],
  ['durable', 0],
]

test.prop([fc.array(step, { maxLength: 60 })], {
  numRuns: 300,
  examples: [[FLUSH_DURING_FSYNC], [TIMER_IN_SYNC_MODE]],
})('stable data never exceeds the unflushed limits, for any disk speed and mode changes', async (steps) => {
  const harness = new Harness()
  for (const [kind, amount] of steps) {
    if (kind === 'append') harness.append(amount)
    else if (kind === 'wait') harness.clock.advance(amount)
    else if (kind === 'sync') harness.finishSync()
    else harness.setMode(kind === 'durable' ? 'sync' : 'async')
    await harness.settle()
  }
  expect(harness.failures).toEqual([])
  // Once the disk recovers, everything becomes stable.
  const last = harness.commit.flush()
  const state = { isDone: false }
  void last.then(() => {
    state.isDone = true
  })
  for (let round = 0; round < 200 && !state.isDone; round++) {
    harness.finishSync()
    harness.clock.advance(5)
    await harness.settle()
  }
  expect(state.isDone).toBe(true)
  expect(harness.isSyncing).toBe(false)
  harness.commit.close()
})
