/**
 * Runs one seed of the slaves scope: a master with one or two slaves, checked against the guarantees in
 * docs/concepts/durability.md. It ends with the loss of the master's disk, and the manual recovery of a slave.
 */
import type { SendResult } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { decodeOffsetMessageId } from '../../src/message/message-id.ts'
import { SingleNodeRecovery } from '../../src/server/single-node-recovery.ts'
import { DataDirectory } from '../../src/store/index.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { RECOVERY_QUEUES, RECOVERY_SETTINGS, RECOVERY_TOPIC } from '../../testkit/workloads/recovery.ts'
import { Cluster } from '../node/cluster.ts'
import { clearFaults } from '../node/fault-schedule.ts'
import { bootLater, environmentFaults, type Fault, pick } from '../node/faults.ts'
import { BROKER, type Machine, PEER_PORT } from '../node/machine.ts'
import { RESERVED_HOURS } from '../node/node-options.ts'
import type { Operator } from '../node/operator.ts'
import { readQueue } from '../node/read-queue.ts'
import type { SeedReport, SeedRequest } from '../seed-run.ts'
import { RecoveryRun } from './run.ts'

interface Harness {
  readonly cluster: Cluster
  readonly operator: Operator
  readonly slaves: readonly Machine[]
}

const faults = {
  ...environmentFaults,
  wipeSlave({ cluster, slaves }, random) {
    const slave = pick(slaves, random)
    cluster.wipe(slave)
    bootLater(cluster, slave, random.next() * 1_500)
  },
  deleteExpired: ({ operator }) => operator.deleteExpired(),
} satisfies Record<string, Fault<Harness>>

const NEVER = [0, 0] as const
const everyFault = {
  kill: [0.7, 1],
  powerLoss: [0.6, 1],
  powerLossAll: [0.3, 0.3],
  crashDuringWrite: [0.4, 0.7],
  isolate: [0.5, 0.7],
  flap: [0.3, 0.5],
  cutOneWay: [0.3, 0.7],
  resetConnections: [0.4, 1],
  stall: [0.4, 0.7],
  slowDisk: [0.4, 0.7],
  killNamesrv: [0.2, 0.4],
  isolateNamesrv: [0.2, 0.4],
  wipeSlave: [0.4, 0.4],
  deleteExpired: [0.5, 1],
} as const
const NO_POWER_LOSS = { powerLoss: NEVER, powerLossAll: NEVER, crashDuringWrite: NEVER }

const copyOn = ({ writes }: Machine, id: string, { offsetMessageId }: Pick<SendResult, 'offsetMessageId'>) =>
  writes.copyOf(id, decodeOffsetMessageId(offsetMessageId).offset)

/** Longer than an election takes, and than the flush window. */
const QUIET_MS = 1_500

export function runSlavesSeed(request: SeedRequest): Promise<SeedReport> {
  const { seed, trace } = request
  const random = seededRandom(seed ^ 0x51a7)
  const drawnFlush = random.next() < 0.6 ? 'sync' : 'async'
  const flush = request.flush ?? drawnFlush
  const isSyncMaster = random.next() < 0.75
  const nodes = random.integer(2, 3)
  const inSyncReplicas = random.integer(2, nodes)
  const cluster = new Cluster({
    seed: seed ^ 0x51a7,
    nodes,
    modes: { flush, replication: 'sync' },
    reservedHours: random.next() < 0.3 ? 0 : RESERVED_HOURS,
    tracesLogs: true,
    trace,
  })
  const master = present(cluster.machines[0], 'the master')
  const slaves = cluster.machines.slice(1)
  cluster.propertiesOf = (machine) => ({
    ...RECOVERY_SETTINGS,
    enableDLegerCommitLog: 'false',
    brokerId: cluster.machines.indexOf(machine),
    brokerRole: machine === master ? (isSyncMaster ? 'SYNC_MASTER' : 'ASYNC_MASTER') : 'SLAVE',
    haListenPort: PEER_PORT,
    inSyncReplicas,
    slaveTimeout: 300,
  })
  cluster.log(`${isSyncMaster ? 'SYNC' : 'ASYNC'}_MASTER, ${flush} flush, ${inSyncReplicas} of ${nodes} replicas`)

  let isMasterLost = false

  function checkCopies(id: string, result: SendResult): void {
    const hasCopy = (machine: Machine): boolean =>
      copyOn(machine, id, result)[flush === 'sync' ? 'durableMs' : 'withinBoundsMs'] <= cluster.scheduler.nowMs
    const { status } = result
    if (isMasterLost) return
    if (status !== 'SEND_OK') cluster.counts.add(status)
    if (!hasCopy(master)) throw new Violation('durability', `${id} got ${status} before the master had stored it`)
    if (!isSyncMaster && status !== 'SEND_OK') throw new Violation('status', `an ASYNC_MASTER returned ${status}`)
    const copies = 1 + slaves.filter(hasCopy).length
    if (isSyncMaster && status === 'SEND_OK' && copies < inSyncReplicas && !cluster.expired.has(id)) {
      throw new Violation('durability', `${id} got SEND_OK with ${copies} of ${inSyncReplicas} copies`)
    }
  }

  let lostUntilMs = Infinity
  let recoveredEndOffset = 0
  const mayHaveLostUnflushed = (): boolean => flush === 'async' && cluster.lostPower.has(master.id)
  const run = new RecoveryRun(cluster, request, {
    onAcknowledged: checkCopies,
    mayBeLost: (id, result) =>
      mayHaveLostUnflushed() &&
      cluster.scheduler.nowMs < lostUntilMs &&
      copyOn(master, id, result).durableMs === Infinity,
    // The master replicates while it writes, so a slave can have what a killed master never wrote.
    isRevived: (id, received) =>
      decodeOffsetMessageId(received.offsetMessageId).offset < recoveredEndOffset &&
      copyOn(master, id, received).withinBoundsMs === Infinity,
  })
  const { load, host, operator, driver } = run
  const harness = { cluster, operator, slaves }

  async function haveSlavesCaughtUp(): Promise<boolean> {
    for (let queueId = 0; queueId < RECOVERY_QUEUES; queueId++) {
      const contents = new Set<string>()
      for (const machine of cluster.machines) {
        if (machine.process?.broker?.status.isReady !== true) return false
        const { messages } = await readQueue(host, machine, { topic: RECOVERY_TOPIC, queueId })
        contents.add(messages.map(({ queueOffset, messageId }) => `${queueOffset} ${messageId}`).join())
      }
      if (contents.size > 1) return false
    }
    return true
  }

  /** The master keeps what it acknowledged with any status, and its slaves become equal to it. */
  async function surviveFaults(): Promise<void> {
    await run.complete('the load starts', load.start())
    await run.wait(QUIET_MS)
    await run.injectFaults(faults, everyFault, harness)
    clearFaults(harness)
    const healedMs = driver.nowMs()
    await run.until('a send returns SEND_OK', () => load.lastConfirmedMs > healedMs)
    await run.complete('the load stops', load.stop())
    // Until then, a slave answers from its own state, which may be that of its last checkpoint.
    await run.until('the slaves follow the master', () =>
      slaves.every(({ process }) => (process?.broker?.status.leader ?? null) !== null),
    )
    if (mayHaveLostUnflushed()) {
      cluster.declared = await run.complete('the declared losses are known', operator.declaredLoss(master))
    }
    await run.verify({ acknowledgedBeforeMs: driver.nowMs() + 1 })
    lostUntilMs = cluster.scheduler.nowMs
    await run.until('the slaves have the messages of the master', haveSlavesCaughtUp)
  }

  async function readWithoutMaster(): Promise<void> {
    cluster.kill(master)
    await run.wait(QUIET_MS)
    await run.complete('a new consumer has read from a slave', load.expectServed())
    if (cluster.leader !== undefined) throw new Violation('promotion', `${cluster.leader.id} became the leader`)
    cluster.boot(master)
    await run.until('the master returns', () => cluster.leader === master)
  }

  /** A slave has everything up to the last message that it confirmed, unless its recovery warns that it does not. */
  async function loseMaster(): Promise<void> {
    const caughtUpMs = driver.nowMs()
    await run.complete('the load starts', load.start())
    await run.wait(QUIET_MS)
    const frequencies = { ...everyFault, wipeSlave: NEVER, ...(flush === 'async' && NO_POWER_LOSS) }
    await run.injectFaults(faults, frequencies, harness)
    for (const slave of flush === 'sync' ? slaves : []) cluster.powerLoss(slave)
    cluster.wipe(master)
    cluster.startTool(master)
    await run.complete('the load stops', load.stop())
    isMasterLost = true
    cluster.forgetHistory(BROKER)
    // Slaves must reject a master that returns with an empty disk.
    if (random.next() < 0.5) cluster.kill(master)
    clearFaults(harness)
    await run.wait(2 * QUIET_MS)
    for (const machine of cluster.machines) cluster.kill(machine)
    cluster.forgetHistory(BROKER)
    const { slave, wasCopyingLog } = await run.complete('a slave is recovered', recoverBestSlave())
    cluster.boot(slave)
    const confirmed = { acknowledgedBeforeMs: Math.max(caughtUpMs, load.lastConfirmedMs), includesConfirmed: true }
    await run.verify(isSyncMaster && !wasCopyingLog ? confirmed : { acknowledgedBeforeMs: caughtUpMs })
  }

  /** Follows docs/operations/membership.md. */
  async function recoverBestSlave(): Promise<{ readonly slave: Machine; readonly wasCopyingLog: boolean }> {
    const opened: { readonly slave: Machine; readonly recovery: SingleNodeRecovery }[] = []
    for (const slave of slaves) {
      const owner = await DataDirectory.ownerOf(cluster.startTool(slave).parts.fileSystem, '/store')
      cluster.kill(slave)
      const id = present(owner, 'the identity of a slave').nodeId
      slave.properties = {
        enableDLegerCommitLog: 'true',
        dLegerSelfId: id,
        dLegerPeers: `${id}-${slave.host}:${PEER_PORT}`,
      }
      const { options, parts } = cluster.startTool(slave)
      opened.push({ slave, recovery: await SingleNodeRecovery.open(options, parts) })
    }
    opened.sort(({ recovery: a }, { recovery: b }) => b.end.term - a.end.term || b.end.index - a.end.index)
    const { slave, recovery } = present(opened[0], 'a slave')
    recoveredEndOffset = recovery.end.offset
    await recovery.forceSingleNode()
    await recovery.close()
    cluster.kill(slave)
    return { slave, wasCopyingLog: recovery.warnings.some((text) => text.startsWith('a snapshot has replaced')) }
  }

  return run.report(async () => {
    await surviveFaults()
    await readWithoutMaster()
    await loseMaster()
  })
}
