/** Short histories that together take every path on which the store writes. */
import type { SnapshotSource } from '../../../src/raft/protocol/ports.ts'
import { Machine } from '../../server/machine.ts'
import { withClockRunning } from '../commitlog/log-support.ts'
import { Follower } from './follower.ts'

export interface History {
  /** Its calls are not enumerated. */
  readonly prepare?: (node: Follower) => Promise<void>
  readonly run: (node: Follower) => Promise<void>
  /** A path that the history must write, or it does not test what its name says. */
  readonly writes: RegExp
}

export async function joined(node: Follower): Promise<void> {
  await node.start()
  await node.join()
}

const hasJournal = ({ machine }: Follower): boolean => machine.disk.paths().some((path) => path.endsWith('.journal'))

export async function journaling(node: Follower): Promise<void> {
  await joined(node)
  while (!hasJournal(node)) await node.receive(10)
  await node.rest()
}

let leaderSnapshot: Promise<SnapshotSource> | undefined

/** Of a leader in term 2 whose log starts after everything that `journaling` receives. */
function snapshotOfLeader(): Promise<SnapshotSource> {
  const leader = new Follower(new Machine())
  const build = async (): Promise<SnapshotSource> => {
    await joined(leader)
    await leader.vote()
    while (leader.state.log.end.index < 60) await leader.receive(10, leader.state.log.end.index === 58)
    await leader.deleteSegments()
    await leader.state.store.checkpoint()
    return leader.state.openSnapshot()
  }
  return (leaderSnapshot ??= withClockRunning(leader.machine.clock, build()))
}

export const HISTORIES: Readonly<Record<string, History>> = {
  'a first start': {
    async run(node) {
      await joined(node)
      await node.receive(700)
    },
    writes: /identity/,
  },
  'a rollover, a truncation across it, retention and a stop': {
    prepare: joined,
    async run(node) {
      await node.receive(700)
      await node.receive(700, true)
      await node.receive(700)
      await node.rest()
      await node.truncate(2)
      await node.receive(700, true)
      await node.receive(700)
      await node.deleteSegments()
      await node.stop()
    },
    writes: /checkpoint/,
  },
  'padding, and the creation of a journal': {
    async prepare(node) {
      await joined(node)
      while (node.state.log.end.index < 14) await node.receive(10)
    },
    async run(node) {
      for (let count = 0; count < 8; count++) await node.receive(10)
      await node.receiveBurst(700, 700)
    },
    writes: /\.journal$/,
  },
  'overlapping flushes around the ring of the journal': {
    prepare: journaling,
    async run(node) {
      await node.receiveBurst(700, 10, 1_500)
      await node.receiveBurst(10, 5_000, 10, 10, 10, 10, 10)
      await node.receiveBurst(10, 10, 10, 10, 10, 10, 700)
    },
    writes: /\.journal$/,
  },
  'a truncation, a rollover and a stop with a journal': {
    prepare: journaling,
    async run(node) {
      await node.receiveBurst(700, 10, 700)
      await node.truncate(2)
      await node.receiveBurst(10, 700, 10)
      await node.receive(10, true)
      await node.receiveBurst(10, 700)
      await node.stop()
    },
    writes: /\.journal\.new$/,
  },
  'the recovery of a journal': {
    async prepare(node) {
      await journaling(node)
      await node.receiveBurst(700, 10, 700)
      node.machine.losePower()
    },
    async run(node) {
      await node.start()
      await node.receive(700)
    },
    writes: /\d{20}$/,
  },
  'a backup and the installation of a snapshot with a journal': {
    async prepare(node) {
      await snapshotOfLeader()
      await journaling(node)
    },
    async run(node) {
      await Promise.all([node.receiveBurst(700, 10), node.backUp()])
      await node.vote()
      await node.installSnapshot(await snapshotOfLeader())
      await node.receive(700)
    },
    writes: /staged-snapshot/,
  },
  'async flush across a restart': {
    prepare: joined,
    async run(node) {
      await node.setFlushMode('async')
      await node.receive(700)
      await node.stop()
      await node.start()
      await node.setFlushMode('async')
      await node.receive(700)
      await node.setFlushMode('sync')
      await node.receive(700)
    },
    writes: /trust/,
  },
}
