/**
 * Upgrades a cluster from the previous release, rolls it back, upgrades it again and finalizes
 * (docs/internals/testing.md#upgrades).
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readStatus } from '../../src/client/admin/base/node-statuses.ts'
import { LATEST_LEVEL, MINIMUM_LEVEL } from '../../src/domain/feature-levels.ts'
import { succeeded } from '../../src/client/core/broker-client.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock as clock, sleep } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import type { NodeStatus } from '../../src/net/status/node-status.ts'
import { RaftmqCode } from '../../src/remoting/codes.ts'
import { historyWriter } from '../../src/tools/load/history.ts'
import { GapMeter } from '../../src/tools/load/gap.ts'
import { LoadRecord } from '../../src/tools/load/load-record.ts'
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import type { CombinedWorkload } from '../../testkit/workloads/combined.ts'
import { expectRefusal, repeat, until } from '../consumer-round.ts'
import { audit, mirrorCaughtUp, progress } from '../endurance/checks.ts'
import { FIRST, PREFIX, SECOND, type Site, type Sites, startSites } from '../endurance/sites.ts'
import { FeatureLoad } from '../feature-load.ts'
import { admin as administrator } from '../fuzz/target.ts'
import { destroy } from '../own-group.ts'
import type { Outcome, Round, RunRequest } from '../scenario.ts'
import { PendingState } from './pending-state.ts'
import { previousRelease, type Release, type RunningProxy, runCli, startProxy, thisBuild } from './releases.ts'
import { MIRRORED, workloadsOf } from './workloads.ts'

const POLL_INTERVAL_MS = 100
/** Catches a client or a node that never returns. */
const TIMEOUT_MS = 3_600_000
/** Acknowledgements and deliveries of each workload after each step. */
const MESSAGES = 2
const MIRROR = 'standby'

const addressOf = ({ ports }: NodeProcess): string => `${HOST}:${ports.client}`
const brokerOf = (group: ProcessCluster): string => nodeOf(group, 0).plan.broker
const nodeOf = ({ nodes }: ProcessCluster, at: number): NodeProcess => present(nodes[at], 'a node')
const sumOf = (workloads: readonly CombinedWorkload[], name: keyof CombinedWorkload['counts']): number =>
  workloads.reduce((sum, { counts }) => sum + counts[name], 0)

export async function runUpgrade(dir: string, request: RunRequest): Promise<Outcome> {
  const history = historyWriter(join(dir, 'history.ndjson'))
  const record = new LoadRecord(clock, history)
  const ended = new AbortController()
  const cleanups: (() => unknown)[] = [() => history.close(), () => ended.abort()]
  const reasons: string[] = []
  let run: UpgradeRun | undefined
  try {
    record.note('the previous release is built and started')
    const previous = await previousRelease()
    const sites = await startSites(dir, undefined, cleanups, previous.distDir)
    const proxy = await startProxy(previous, sites, dir, cleanups)
    run = new UpgradeRun({ dir, request, record, previous, sites, proxy, cleanups })
    const timeout = sleep(clock, TIMEOUT_MS, ended.signal).then(() => {
      throw new Error(`the run did not end within ${TIMEOUT_MS} ms`)
    })
    await Promise.race([run.run(), timeout])
  } catch (error) {
    reasons.push(`${record.notes.at(-1)?.text}: ${errorMessage(error)}`)
  } finally {
    for (const cleanup of cleanups.toReversed()) await cleanup()
  }
  const { workloads = [], rounds = [] } = run ?? {}
  return {
    reasons,
    rounds,
    acknowledged: sumOf(workloads, 'acknowledged'),
    failed: sumOf(workloads, 'rejected'),
    indeterminate: sumOf(workloads, 'indeterminate'),
    timeline: record.timeline,
    notes: record.notes,
  }
}

interface RunDeps {
  readonly dir: string
  readonly request: RunRequest
  readonly record: LoadRecord
  readonly previous: Release
  readonly sites: Sites
  /** Runs the previous release throughout. */
  readonly proxy: RunningProxy
  readonly cleanups: (() => unknown)[]
}

class UpgradeRun {
  /** Of all phases. */
  readonly workloads: CombinedWorkload[] = []
  /** One for each step. */
  readonly rounds: Round[] = []
  readonly #deps: RunDeps
  readonly #primary: Site
  readonly #waitMs: number
  readonly #deliveries = new GapMeter()
  #phase = 'setup'
  #running: readonly CombinedWorkload[] = []
  /** The workloads whose messages have not expired. */
  #readable: readonly CombinedWorkload[] = []
  #phases = 0

  constructor(deps: RunDeps) {
    this.#deps = deps
    this.#primary = deps.sites.primary
    this.#waitMs = deps.request.scenario.recoverWithinMs
  }

  async run(): Promise<void> {
    const { dir, previous, sites } = this.#deps
    const file = join(dir, 'previous.backup')
    await this.#setUp()
    await this.#runPhase('upgrade', previous, thisBuild, () => this.#roll(previous, thisBuild))
    await this.#usePreviousCli()
    await this.#runPhase('rollback', thisBuild, previous, () => this.#roll(thisBuild, previous))
    const { state, chain } = await this.#runPhase('finalization', previous, thisBuild, async () => {
      await this.#cli(previous, ['backup', 'create', file, '--broker', SECOND])
      await this.#upgradeAgain()
      await this.#finalize()
    })
    await this.#usePreviousCli()

    this.#phase = 'recovery'
    await this.#cli(previous, ['mirror', 'promote', MIRROR, '--force', '--yes'], sites.standby)
    await audit(
      this.workloads.filter(({ combination }) => combination.mirror),
      'the promoted mirror',
      sites.standby,
    )
    await this.#restore(chain, state)
    await audit(this.#readable, 'the restored group', this.#primary)
    // The file lacks a static queue that has moved to the first group, which still runs.
    await this.#restore(file, state, '--force')
  }

  #note(text: string): void {
    this.#deps.record.note(`${this.#phase}: ${text}`)
    this.#deps.request.onProgress(`${this.#phase}: ${text}`)
  }

  /** Repeats the command through an election. */
  async #cli(release: Release, args: readonly string[], site = this.#primary): Promise<string> {
    this.#note(`the CLI of ${release.name} runs ${args.slice(0, 2).join(' ')}`)
    let output = ''
    await repeat('the command succeeds', async () => {
      output = await runCli(release, this.#deps.sites, site, args)
    })
    return output
  }

  async #setUp(): Promise<void> {
    const { dir, previous, sites } = this.#deps
    const { admin, namesrv } = this.#primary
    await repeat('the topics exist', async () => {
      await admin.createTopic({ topic: MQTT_TOPIC, broker: FIRST, queues: 1 })
      await admin.createTopic({ topic: `${MIRRORED}first`, queues: 1 })
    })
    const password = join(dir, 'password')
    writeFileSync(password, administrator.secretKey, { mode: 0o600 })
    const source = ['--from', namesrv, '--source-ca', sites.caPath]
    const user = ['--source-user', administrator.accessKey, '--source-password-file', password]
    await this.#cli(
      previous,
      ['mirror', 'create', MIRROR, '--topics', `${MIRRORED}*`, ...source, ...user],
      sites.standby,
    )
  }

  /**
   * `change` replaces the release of every server but the proxy. `from` starts a backup chain, and `to` continues it.
   */
  async #runPhase(phase: string, from: Release, to: Release, change: () => Promise<void>) {
    const { dir, previous } = this.#deps
    const chain = join(dir, `${phase}-backups/`)
    const state = new PendingState({ ...this.#deps, library: previous.library }, PREFIX + phase)
    this.#phase = phase
    this.#note('the pending state is written')
    await state.archive()
    this.#readable = this.#readable.filter(({ outlivesLog }) => outlivesLog)
    await state.write()
    mkdirSync(chain)
    await this.#cli(from, ['backup', 'create', chain, '--broker', SECOND])
    await this.#underLoad(change)
    await this.#extend(chain, to)
    await this.#cli(to, ['backup', 'verify', chain])
    await this.#check(state)
    return { state, chain }
  }

  async #extend(chain: string, release: Release): Promise<void> {
    const output = await this.#cli(release, ['backup', 'create', chain, '--broker', SECOND, '--incremental', '--json'])
    if (!/"isNewChain":\s*false/.test(output)) throw new Error(`the chain was not continued: ${output}`)
  }

  async #underLoad(work: () => Promise<void>): Promise<void> {
    const { dir, request, record, sites, proxy, previous } = this.#deps
    this.#note('the load starts')
    const running = workloadsOf(this.#phases++, sites, proxy, previous)
    this.#running = running
    this.workloads.push(...running)
    const load = new FeatureLoad({
      workloads: new Map(running.map((one) => [one.description, one])),
      namesrv: this.#primary.namesrv,
      access: this.#primary.access,
      brokerName: FIRST,
      seed: request.seed + this.workloads.length,
      historyPath: join(dir, `${this.#phase}.ndjson`),
    })
    let delivered = 0
    const poll = clock.every(POLL_INTERVAL_MS, () => {
      const nowMs = clock.monotonicMs()
      while (record.acknowledged < sumOf(this.workloads, 'acknowledged')) record.recordAck(nowMs)
      for (; delivered < sumOf(running, 'delivered'); delivered++) this.#deliveries.mark(nowMs)
    })
    try {
      await load.during(async () => {
        await progress(running, MESSAGES, this.#waitMs)
        await work()
        this.#note('the load is checked')
      }, this.#waitMs)
    } finally {
      poll.cancel()
    }
  }

  /**
   * Each release leads a majority of the other, faces the other in the second group and across the mirror, and is
   * killed as the leader.
   */
  async #roll(from: Release, to: Release): Promise<void> {
    const { standby } = this.#deps.sites
    const { groups, admin } = this.#primary
    const inEach = (step: (group: ProcessCluster) => Promise<void>) => Promise.all(groups.map(step))
    const [first, second] = groups
    const restart = this.#restart.bind(this, to)

    await this.#step(`the first nodes run ${to.name}, which leads ${FIRST}`, async () => {
      await Promise.all([...groups, standby.groups[1]].map((group) => restart(group, 0)))
      await Promise.all([this.#lead(first, 0), this.#lead(second, 2)])
    })
    await expectRefusal(/supports only level/, () => admin.call(FIRST, 'finalizeUpgrade', { level: LATEST_LEVEL }))
    await this.#step(`the leader of ${FIRST} is killed, and ${to.name} leads ${SECOND}`, async () => {
      await this.#lead(first, 0)
      await Promise.all([restart(first, 0, (node) => node.kill()), this.#lead(second, 0)])
      await this.#lead(first, 2)
    })
    await this.#step(
      `the name servers and the second nodes run ${to.name}, and one gets a snapshot from ${from.name}`,
      async () => {
        await this.#lead(second, 2)
        await Promise.all([this.#primary, standby].map((site) => site.restartNamesrv(to.distDir)))
        await Promise.all([
          restart(first, 1),
          restart(second, 1, (node) => destroy([node])),
          restart(standby.groups[0], 0),
        ])
      },
    )
    await this.#step(`the last nodes are killed as the leaders, and run ${to.name}`, () =>
      inEach(async (group) => {
        await this.#lead(group, 2)
        await restart(group, 2, (node) => node.kill())
      }),
    )
    await this.#expectStatus(this.#primary.nodes, 'featureLevel', MINIMUM_LEVEL)
    await this.#expectStatus(this.#primary.nodes, 'supportedFeatureLevel', LATEST_LEVEL - (to === thisBuild ? 0 : 1))
  }

  async #restart({ distDir }: Release, group: ProcessCluster, at: number, end = (node: NodeProcess) => node.stop()) {
    await end(nodeOf(group, at))
    nodeOf(group, at).start({ distDir })
    await group.waitUntilServing(this.#waitMs)
  }

  /** A plain rolling restart, with the name servers first. */
  #upgradeAgain(): Promise<void> {
    const sites = [this.#primary, this.#deps.sites.standby]
    const roll = async (group: ProcessCluster): Promise<void> => {
      for (const at of group.nodes.keys()) await this.#restart(thisBuild, group, at)
    }
    return this.#step(`every node runs ${thisBuild.name} again`, async () => {
      await Promise.all(sites.map((site) => site.restartNamesrv(thisBuild.distDir)))
      await Promise.all(sites.flatMap(({ groups }) => groups).map(roll))
    })
  }

  async #finalize(): Promise<void> {
    for (const group of this.#primary.groups) {
      await this.#cli(thisBuild, ['upgrade', 'finalize', '--broker', brokerOf(group), '--yes'])
      await this.#step(`the leader of the finalized ${brokerOf(group)} is killed`, async () => {
        const leader = await group.waitForLeader(this.#waitMs)
        await leader.kill()
        leader.start({ distDir: thisBuild.distDir })
      })
      await this.#expectStatus(group.nodes, 'featureLevel', LATEST_LEVEL)
    }
    const { standby } = this.#deps.sites
    for (const group of standby.groups) {
      await this.#cli(thisBuild, ['upgrade', 'finalize', '--broker', brokerOf(group), '--yes'], standby)
    }
  }

  #lead(group: ProcessCluster, at: number): Promise<void> {
    const node = nodeOf(group, at)
    return until(`${node.id} leads ${brokerOf(group)}`, async () => {
      if (group.leader !== node) await this.#primary.admin.transferLeader({ broker: brokerOf(group), to: node.id })
      return group.leader === node
    })
  }

  #expectStatus(nodes: readonly NodeProcess[], name: keyof NodeStatus, value: number | boolean): Promise<void> {
    return until(`the nodes report ${name}=${value}`, async () => {
      const statuses = await Promise.all(nodes.map((node) => readStatus(this.#primary.admin, addressOf(node))))
      return statuses.every((status) => status[name] === value)
    })
  }

  /** After `change`, a static queue must move, every workload must continue, and the replicas must agree. */
  async #step(description: string, change: () => Promise<unknown>): Promise<void> {
    const primary = this.#primary
    const { record } = this.#deps
    this.#note(description)
    record.resetGap()
    this.#deliveries.reset(clock.monotonicMs())
    await change()
    const changedMs = clock.monotonicMs()
    await primary.recovered(this.#waitMs)
    await this.#expectStatus(primary.nodes, 'trusted', true)
    const recoveryMs = Math.round(clock.monotonicMs() - changedMs)
    const target = this.rounds.length % 2 === 0 ? SECOND : FIRST
    const reorganize = async (): Promise<void> => {
      for (const {
        topic,
        combination: { placement, kind },
      } of this.#running) {
        if (placement === 'static') await repeat('a queue moves', () => primary.admin.moveQueue(topic, 0, target))
        if (kind === 'compacted') await repeat('a topic is compacted', () => primary.admin.compactTopic(topic))
      }
      await primary.settled(this.#waitMs)
      await Promise.all(primary.groups.map((group) => this.#compareTables(group)))
    }
    await Promise.all([progress(this.#running, MESSAGES, this.#waitMs), reorganize()])
    const deliveryGapMs = Math.round(this.#deliveries.longest(clock.monotonicMs()).lengthMs)
    this.rounds.push({ gapMs: Math.round(record.gap.lengthMs), deliveryGapMs, recoveryMs, lost: 0, lostMs: 0 })
  }

  /** Rejects if two releases have applied the same log differently. */
  async #compareTables(group: ProcessCluster): Promise<void> {
    const stateOf = async (node: NodeProcess) =>
      succeeded(await this.#primary.connection.invoke(addressOf(node), { code: RaftmqCode.GET_TABLES_STATE })).fields
    const reports = new Map<string | undefined, Map<string, string>>()
    await until(`the nodes of ${brokerOf(group)} report their tables at the same index`, async () => {
      const ask = async (node: NodeProcess): Promise<boolean> => {
        const state = await stateOf(node)
        const digests = reports.get(state.get('appliedIndex')) ?? new Map<string, string>()
        reports.set(state.get('appliedIndex'), digests.set(node.id, present(state.get('digest'), 'a digest')))
        return digests.size === group.nodes.length
      }
      return (await Promise.all(group.nodes.map(ask))).includes(true)
    })
    for (const [index, digests] of reports) {
      if (new Set(digests.values()).size > 1) {
        throw new Error(`the tables of ${brokerOf(group)} differ at index ${index}: ${[...digests].join(' ')}`)
      }
    }
  }

  async #check(state: PendingState): Promise<void> {
    const { sites } = this.#deps
    this.#note('the pending state is consumed')
    await state.consume()
    this.#note('the earlier topics and the mirror are read')
    await audit(this.#readable, `the cluster after the ${this.#phase}`, this.#primary)
    this.#readable = [...this.#readable, ...this.#running]
    const mirrored = this.#running.filter(({ combination }) => combination.mirror)
    await mirrorCaughtUp(sites, mirrored, this.#waitMs)
    await audit(mirrored, 'the mirror', sites.standby)
  }

  async #usePreviousCli(): Promise<void> {
    const { previous } = this.#deps
    const name = `${PREFIX}${this.#phase}-cli`
    await this.#cli(previous, ['status'])
    await this.#cli(previous, ['topic', 'create', name, '--queues', '1'])
    await this.#cli(previous, ['produce', '-t', name, 'hello'])
    const output = await this.#cli(previous, ['consume', '-t', name, '-g', name, '--from', 'first', '--count', '1'])
    if (output !== 'hello\n') throw new Error(`expected hello, got ${JSON.stringify(output)}`)
    await this.#cli(previous, ['group', 'show', name])
  }

  /** `state` was pending when the backup was taken. */
  async #restore(backup: string, state: PendingState, ...flags: string[]): Promise<void> {
    this.#note(`${SECOND} is destroyed and restored from ${backup}`)
    await this.#primary.restore(backup, ...flags)
    await this.#primary.recovered(this.#waitMs)
    await state.consumeRestored()
  }
}
