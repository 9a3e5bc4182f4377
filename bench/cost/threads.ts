/**
 * Makes the I/O threads of the counted node take turns with its main thread, as the processes do with each other. The
 * threads load this module as their agent.
 */
import { systemClock } from '../../src/lib/clock.ts'
import { notice } from '../../src/net/threads/channel.ts'
import type { IoThread } from '../../src/net/threads/io-thread.ts'
import type { ThreadAgent } from '../../src/net/threads/io-threads.ts'
import type { MainThread } from '../../src/net/threads/main-thread.ts'
import { signalCallgrind } from './callgrind.ts'
import { enterLockstep, Order, QUIET_TURNS, runUntilIdle } from './lockstep.ts'

/** The shared words of a thread. `RUNS` is 1 during its turn. */
const RUNS = 0
const NOW_MS = 1
const ORDER = 2
const WAS_ACTIVE = 3
const WORDS = 4

const TAKE_TURNS = notice<[position: number]>('cost.takeTurns')

interface AgentData {
  readonly memory: SharedArrayBuffer
  /** See `signalCallgrind`. */
  readonly addon: string | undefined
}

const wordsOf = ({ memory }: AgentData, position: number): Int32Array =>
  new Int32Array(memory, 4 * WORDS * position, WORDS)

export class LockstepThreads implements ThreadAgent {
  readonly module: { readonly url: string; readonly data: AgentData }
  readonly #threads: IoThread[] = []

  constructor(count: number, addon: string | undefined) {
    const data = { memory: new SharedArrayBuffer(4 * WORDS * count), addon }
    this.module = { url: new URL('threads.mjs', import.meta.url).href, data }
  }

  onThread(thread: IoThread): void {
    this.#threads.push(thread)
  }

  /** Until then the threads run freely, because they must start. */
  begin(): void {
    for (const [position, { channel }] of this.#threads.entries()) {
      channel.send(TAKE_TURNS, [position])
      channel.publish()
    }
  }

  /** Blocks while each thread runs until it is idle. Returns whether any had work. */
  run(nowMs: number, order: number = Order.NONE): boolean {
    let wasActive = false
    for (const position of this.#threads.keys()) {
      const words = wordsOf(this.module.data, position)
      words[NOW_MS] = nowMs
      words[ORDER] = order
      pass(words, 1)
      wasActive ||= words[WAS_ACTIVE] === 1
    }
    return wasActive
  }
}

/** Returns when the other side has passed the turn back. */
function pass(words: Int32Array, runs: 0 | 1): void {
  Atomics.store(words, RUNS, runs)
  Atomics.notify(words, RUNS)
  Atomics.wait(words, RUNS, runs)
}

/** See `AgentModule`. */
export function attachThreadAgent({ channel, clock }: MainThread, data: AgentData): object {
  enterLockstep()
  Object.assign(clock, systemClock)
  const takeTurns = async (words: Int32Array): Promise<void> => {
    await runUntilIdle(0, QUIET_TURNS)
    for (Atomics.wait(words, RUNS, 0); ; pass(words, 0)) {
      if (words[ORDER] === Order.STOP_COUNTING) signalCallgrind(data.addon)
      words[WAS_ACTIVE] = Number(await runUntilIdle(words[NOW_MS] ?? 0, QUIET_TURNS))
    }
  }
  channel.on(TAKE_TURNS, ([position]) => void takeTurns(wordsOf(data, position)))
  return {}
}
