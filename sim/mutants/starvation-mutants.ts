/** Mutants that fail only when nodes are short of CPU. */
import type { Mutant } from './mutant.ts'

export const starvationMutants: readonly Mutant[] = [
  {
    name: 'sends are executed however long they waited to be read',
    seed: 4,
    file: 'net/input-wait',
    find: 'return nowMs - this.#newestMs > this.#shared.maxMs() + extraMs',
    replace: 'return false',
    scope: 'starvation',
    reference: 'past RaftMQ bug: a throttled leader stored only messages whose clients had timed out',
  },
  {
    name: 'a slow leader is taken for a dead one',
    seed: 4,
    file: 'raft/state/slow-peers',
    find: 'Math.max(0, this.#lateMs - this.#config.electionTimeoutMinMs)',
    replace: '0',
    scope: 'starvation',
    reference: 'past RaftMQ bug: throttled nodes took turns as leader',
  },
  {
    name: 'a starved leader blames its disk',
    seed: 1,
    file: 'lib/pause-detector',
    find: 'this.#latenessMs > LATENESS.limitMs',
    replace: 'false',
    scope: 'starvation',
    reference: 'past RaftMQ bug: each throttled leader transferred leadership after a few seconds',
  },
]
