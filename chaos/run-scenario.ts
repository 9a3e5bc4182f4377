/** Runs one scenario: starts a group under load, injects the fault in each round and verifies the history. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { sleep, systemClock } from '../src/lib/clock.ts'
import { errorMessage } from '../src/lib/errors.ts'
import { unusedPorts } from '../src/local-cluster/free-ports.ts'
import { seededRandom, systemRandom } from '../src/lib/prng.ts'
import { ProcessCluster } from '../src/local-cluster/process-cluster.ts'
import type { AllowedLoss } from '../src/tools/history/allowed-losses.ts'
import { distDir } from '../testkit/paths.ts'
import { BODY_BYTES } from '../testkit/workloads/workload.ts'
import { Clients } from './consumers/clients.ts'
import { cpuUtilization } from './cpu-load.ts'
import { termOf } from './elections.ts'
import { FeatureLoad } from './feature-load.ts'
import { type FeatureRequirements, featureRequirements, workloadOf } from './features/index.ts'
import { Proxies } from './proxies.ts'
import { toxiproxySkipReason } from './toxiproxy-server.ts'
import { lossBound } from '../src/tools/verify/round-losses.ts'
import { BROKER, RunLoad } from './run-load.ts'
import type { Scenario, FaultContext, Outcome, Result, Round, RunRequest } from './scenario.ts'
import {
  allowedLosses,
  isPowerLoss,
  longGaps,
  type LossEvidence,
  mayBeUnclean,
  monotonicOriginMs,
  STOCK_PULL_TIMEOUT_MS,
  verify,
} from './verdict.ts'
import { workloads } from './workloads.ts'
import { startTierStore, tierStoreSkipReason } from './tier-store.ts'

const POLL_INTERVAL_MS = 250
/** The group counts as recovered after this many acknowledgements. */
const FIRST_ACKS = 100
/** Messages that each feature must finish before and after each fault. */
const FEATURE_MESSAGES = 20

type RoundTiming = Omit<Round, 'lost' | 'lostMs'>

export async function runScenario(request: RunRequest): Promise<Result> {
  const { scenario } = request
  const why =
    scenario.skipReason?.() ??
    (scenario.usesProxies === true ? toxiproxySkipReason() : undefined) ??
    (scenario.usesTierStore === true ? tierStoreSkipReason() : undefined) ??
    (await workloads[scenario.usesStockConsumers === true ? 'java' : request.workload].skipReason())
  if (why !== undefined) return emptyResult(request, 'skipped', [why])
  const dir = mkdtempSync(join(tmpdir(), `raftmq-chaos-${scenario.name}-`))
  const interrupted = (): void => {
    console.log(`\ninterrupted; kept: ${dir}`)
    process.exit(130)
  }
  process.once('SIGINT', interrupted)
  const proxies = scenario.usesProxies === true ? await Proxies.start() : undefined
  const clients = scenario.usesStockConsumers === true ? await Clients.create(dir) : undefined
  const tierStore = scenario.usesTierStore === true ? await startTierStore() : undefined
  try {
    const result = await (scenario.ownRound === undefined
      ? scenario.run === undefined
        ? runIn(dir, request, { proxies, clients, tierStore })
        : runOwn(request, scenario.run.bind(undefined, dir))
      : runOwnRounds(dir, request, scenario.ownRound))
    if (request.keep || result.outcome === 'failed') console.log(`kept: ${dir}`)
    else rmSync(dir, { recursive: true, force: true })
    return result
  } catch (error) {
    console.log(`kept: ${dir}`)
    return emptyResult(request, 'failed', [`aborted: ${errorMessage(error)}`])
  } finally {
    process.off('SIGINT', interrupted)
    await clients?.close()
    await proxies?.stop()
    await tierStore?.stop()
  }
}

async function runOwn(request: RunRequest, run: (request: RunRequest) => Promise<Outcome>): Promise<Result> {
  const busyBefore = await cpuUtilization()
  const beganMs = systemClock.monotonicMs()
  const outcome = await run(request)
  const seconds = Math.round((systemClock.monotonicMs() - beganMs) / 1000)
  const reasons = [...outcome.reasons, ...longGaps(request.scenario, 'own', outcome.rounds)]
  return {
    ...emptyResult(request, reasons.length === 0 ? 'passed' : 'failed', []),
    ...outcome,
    reasons,
    seconds,
    busyBefore,
  }
}

async function runOwnRounds(
  dir: string,
  request: RunRequest,
  ownRound: NonNullable<Scenario['ownRound']>,
): Promise<Result> {
  const { scenario, mode, seed, maxRounds, onProgress } = request
  const busyBefore = await cpuUtilization()
  const beganMs = systemClock.monotonicMs()
  const elapsedMs = (): number => systemClock.monotonicMs() - beganMs
  const rounds: Round[] = []
  const reasons: string[] = []
  const notes: Result['notes'][number][] = []
  function note(text: string): void {
    notes.push({ atMs: Math.round(elapsedMs()), text })
    onProgress(`${scenario.name} round ${rounds.length + 1}: ${text}`)
  }
  const context = { mode, note, random: seededRandom(seed), sleep: (ms: number) => sleep(systemClock, ms) }
  let total = 0
  try {
    do {
      const at = rounds.length
      const { acknowledged, ...timing } = await ownRound({ ...context, round: at, dir: join(dir, `round-${at}`) })
      rounds.push({ ...timing, lost: 0, lostMs: 0 })
      total += acknowledged
    } while (rounds.length < maxRounds && elapsedMs() < request.ms)
  } catch (error) {
    reasons.push(errorMessage(error))
  }
  reasons.push(...longGaps(scenario, 'own', rounds))
  const result = emptyResult(request, reasons.length === 0 ? 'passed' : 'failed', reasons)
  return { ...result, rounds, notes, acknowledged: total, seconds: Math.round(elapsedMs() / 1000), busyBefore }
}

async function runIn(
  dir: string,
  request: RunRequest,
  { proxies, clients, tierStore }: Pick<FaultContext, 'proxies' | 'clients' | 'tierStore'>,
): Promise<Result> {
  const { scenario, workload, mode, seed, ratePerSecond } = request
  const busyBefore = await cpuUtilization()
  const beganMs = systemClock.monotonicMs()
  const run = `${seed.toString(36)}${systemClock.nowMs().toString(36)}`
  const historyPath = join(dir, 'history.ndjson')
  const { features: names = [], nodes = 3 } = scenario
  const gatewayPorts = await unusedPorts(gatewayOf(scenario) === undefined ? 0 : nodes, systemRandom)
  const cluster = await startCluster(join(dir, 'cluster'), request, { proxies, tierStore }, gatewayPorts)
  const { namesrv } = cluster
  const load = new RunLoad({ namesrv, run, ratePerSecond, workload, historyPath })
  const featureLoad = new FeatureLoad({
    workloads: new Map(names.map((name) => [name, workloadOf(name, gatewayPorts)])),
    namesrv,
    brokerName: BROKER,
    seed,
    historyPath: `${historyPath}.features`,
    exposure: { isReplicationAsync: mode.replication === 'async', mayBeUnclean: mayBeUnclean(request) },
  })
  const context: FaultContext = {
    cluster,
    proxies,
    clients,
    tierStore,
    round: 0,
    dir,
    gatewayPorts,
    random: seededRandom(seed),
    mode,
    note: (text) => load.note(text),
    sleep: (ms) => sleep(systemClock, ms),
    acknowledged: (count) => load.waitForAcknowledged(count, scenario.recoverWithinMs),
  }
  const untilMs = beganMs + request.ms
  const outcome = await runRounds(request, context, { load, featureLoad, historyPath, untilMs })
  const { rounds, seen, isRead } = outcome
  await cluster.stop().catch((error: unknown) => outcome.reasons.push(errorMessage(error)))
  const logs = cluster.nodes
    .filter(({ isRemoved }) => !isRemoved)
    .map(({ id, plan }) => ({ id, broker: plan.broker, dir: plan.dir }))
  const evidence = { scenario, mode, rounds: seen, declared: load.losses }
  const judged = await verify({ workload, historyPath, run, logs, isRead, ...evidence })
  const reasons = [...outcome.reasons, ...longGaps(scenario, workload, rounds), ...judged.reasons]
  return {
    ...emptyResult(request, reasons.length === 0 ? 'passed' : 'failed', reasons),
    rounds: rounds.map((round, at) => {
      const { lost = 0, lostMs = 0 } = judged.losses[at] ?? {}
      return { ...round, lost, lostMs }
    }),
    mayLoseMs: lossBound(mode, isPowerLoss(scenario)).ms,
    acknowledged: judged.report.acknowledged,
    failed: judged.report.failed,
    indeterminate: judged.report.indeterminate,
    lost: judged.report.lost.length,
    seconds: Math.round((systemClock.monotonicMs() - beganMs) / 1000),
    busyBefore,
    timeline: load.timeline,
    notes: load.notes,
  }
}

function gatewayOf({ features: names = [], usesStockConsumers }: Scenario): FeatureRequirements['gateway'] {
  if (usesStockConsumers === true) return { enableOption: 'enableProxy', portOption: 'grpcServerPort' }
  return names.flatMap((name) => featureRequirements[name]?.gateway ?? [])[0]
}

async function startCluster(
  dir: string,
  { scenario, workload, mode }: RunRequest,
  { proxies, tierStore }: Pick<FaultContext, 'proxies' | 'tierStore'>,
  gatewayPorts: readonly number[],
): Promise<ProcessCluster> {
  const { nodes = 3, discardUnsynced, environment, features: names = [] } = scenario
  const gateway = gatewayOf(scenario)
  return ProcessCluster.start({
    nodes,
    dir,
    ...mode,
    disk: discardUnsynced === true ? 'write-back' : 'faulty',
    distDir: (await scenario.firstDistDir?.()) ?? distDir,
    properties: (id, plans) => [
      ...(proxies === undefined ? [] : proxies.propertiesOf(id, plans)),
      ...(tierStore === undefined ? [] : [['tierUrl', tierStore.url] as const]),
      ...(scenario.properties?.(id, plans) ?? []),
      ...(workloads[workload].properties ?? []),
      ...names.flatMap((name) => featureRequirements[name]?.properties ?? []),
      ...gatewayPorts
        .filter((_, at) => plans[at]?.id === id)
        .flatMap((port) =>
          gateway === undefined
            ? []
            : ([
                [gateway.enableOption, 'true'],
                [gateway.portOption, String(port)],
              ] as const),
        ),
    ],
    environment: (plan) => ({ ...tierStore?.env, ...environment?.(plan) }),
    beforeStart: (plans) => proxies?.open(plans) ?? Promise.resolve(),
  })
}

interface Loads {
  readonly load: RunLoad
  readonly featureLoad: FeatureLoad
}

interface RunOutcome {
  readonly rounds: RoundTiming[]
  readonly seen: LossEvidence['rounds'][number][]
  /** Violations found during the rounds. */
  readonly reasons: string[]
  /** Whether the final read of the topic completed. */
  isRead: boolean
}

/** Runs rounds until one fails or the time is up, then stops the load and reads the whole topic. */
async function runRounds(
  request: RunRequest,
  context: FaultContext,
  { load, featureLoad, historyPath, untilMs }: Loads & { readonly historyPath: string; readonly untilMs: number },
): Promise<RunOutcome> {
  const { scenario, mode, maxRounds, onProgress } = request
  const { cluster } = context
  const outcome: RunOutcome = { rounds: [], seen: [], reasons: [], isRead: false }
  const { rounds, seen, reasons } = outcome
  const live = systemClock.every(POLL_INTERVAL_MS, () =>
    onProgress(
      `${scenario.name} round ${rounds.length + 1}: ${load.acknowledged} acknowledged, ${load.delivered} delivered, ` +
        `gap ${load.gaps.sendsMs} ms`,
    ),
  )
  /** Each part of the run is tried even if an earlier one has failed, because a timeout may hide a loss. */
  const attempt = (work: () => Promise<void>): Promise<void> =>
    work().catch((error: unknown) => void reasons.push(errorMessage(error)))
  async function featureLosses(): Promise<AllowedLoss[]> {
    await load.readLosses()
    const originMs = monotonicOriginMs()
    const losses = allowedLosses({ scenario, mode, rounds: seen, declared: load.losses }, BODY_BYTES)
    return losses.map((loss) => ({ ...loss, fromMs: originMs + loss.fromMs, untilMs: originMs + loss.untilMs }))
  }
  await attempt(async () => {
    await load.start()
    await featureLoad.start()
    do {
      const boundary = { startMs: systemClock.monotonicMs(), endMs: 0, lastTerm: Infinity }
      seen.push(boundary)
      try {
        rounds.push(await round(request, { ...context, round: rounds.length }, { load, featureLoad }))
        reasons.push(...(await load.rolledBack()))
        await load.readLosses()
        boundary.lastTerm = await termOf(cluster)
      } finally {
        boundary.endMs = systemClock.monotonicMs()
      }
    } while (reasons.length === 0 && rounds.length < maxRounds && systemClock.monotonicMs() < untilMs)
  })
  await attempt(() => featureLoad.stop(scenario.recoverWithinMs, featureLosses))
  await attempt(async () => {
    reasons.push(...(await load.stop(scenario.recoverWithinMs)))
    reasons.push(...(await load.rolledBack()))
    await load.readAll(`${historyPath}.consumer`)
    await load.converged(cluster.nodes.filter(({ isRemoved }) => !isRemoved).length, scenario.recoverWithinMs)
    await load.readLosses()
    outcome.isRead = true
  })
  live.cancel()
  await attempt(() => featureLoad.close())
  reasons.push(...featureLoad.violations)
  load.close()
  return outcome
}

async function round(
  { scenario, acks }: RunRequest,
  context: FaultContext,
  { load, featureLoad }: Loads,
): Promise<RoundTiming> {
  // Allow one extra millisecond per acknowledgement.
  const withinMs = scenario.recoverWithinMs + acks
  await load.waitForAcknowledged(acks, withinMs)
  // Wait for a delivery, so that the consumer has an offset to resume from.
  await load.moreDelivered(1, scenario.recoverWithinMs)
  await featureLoad.waitForFinished(FEATURE_MESSAGES, withinMs)
  await load.recordBaseline()
  load.resetGaps()
  load.faultBegins()
  let isExpired = false
  const topicsMade = load.createTopics(() => isExpired)
  try {
    const heal = await scenario.fault(context)
    if (scenario.holdMs > 0) await context.sleep(scenario.holdMs)
    await heal()
  } finally {
    isExpired = true
  }
  load.healed(scenario.recoverWithinMs + STOCK_PULL_TIMEOUT_MS)
  const healedMs = systemClock.monotonicMs()
  await load.waitForAcknowledged(Math.min(acks, FIRST_ACKS), scenario.recoverWithinMs)
  const recoveryMs = Math.round(systemClock.monotonicMs() - healedMs)
  await load.moreDelivered(Math.min(acks, FIRST_ACKS), scenario.recoverWithinMs)
  await context.cluster.waitUntilServing(scenario.recoverWithinMs)
  await load.waitForAcknowledged(acks, withinMs)
  await featureLoad.waitForFinished(FEATURE_MESSAGES, withinMs)
  await topicsMade
  const { sendsMs, deliveriesMs } = load.gaps
  return { gapMs: sendsMs, deliveryGapMs: deliveriesMs, recoveryMs }
}

function emptyResult(
  { scenario, workload, mode, seed }: RunRequest,
  outcome: Result['outcome'],
  reasons: readonly string[],
): Result {
  const { name, family } = scenario
  const none = {
    rounds: [],
    mayLoseMs: 0,
    acknowledged: 0,
    failed: 0,
    indeterminate: 0,
    lost: 0,
    seconds: 0,
    busyBefore: 0,
    timeline: [],
    notes: [],
  }
  return { scenario: name, workload, family, outcome, reasons, mode, seed, ...none }
}
