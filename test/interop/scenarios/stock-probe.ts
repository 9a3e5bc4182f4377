/**
 * Checks the gaps that `raftmq verify` reports for a stock client against those of the Java client during the same
 * faults.
 */
import assert from 'node:assert/strict'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { linesOf, startJava, stop } from '../../../testkit/java/jvm.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { parseJson } from '../../../testkit/json.ts'
import { javaSources, temporaryDirectory } from '../../../testkit/paths.ts'
import { raftmqUp, runRaftmq } from '../../../testkit/raftmq-up.ts'
import { type Context, longestGap, type Scenario, until } from '../support/scenario.ts'

interface Gaps {
  readonly sendGapMs: number
  readonly deliveryGapMs: number
}

interface Probed extends Gaps {
  readonly isLowerBound: boolean
  readonly needsRouteRefresh: boolean
}

interface Outcome {
  readonly probe: Probed
  readonly java: Gaps
  /** From the Java client's last route refresh to the fault. The probe's is zero. */
  readonly phaseMs: number
}

interface Case {
  readonly stableAddress: boolean
  readonly fault: string
  /** Replaces the local target. */
  readonly commands?: string
}

const TOPIC = 'beside'
const ROUTE_REFRESH_MS = 30_000
const SEND_TIMEOUT_MS = 3_000
/** Less than a request timeout, so that one too many or too few shows. A consumer can miss one retry of a second. */
const TOLERANCE_MS = { sendGapMs: 900, deliveryGapMs: 1_900 }

/** Runs one round of `raftmq verify` beside a Java client that has just started. */
async function measure(context: Context, { stableAddress, fault, commands }: Case): Promise<Outcome> {
  const classPath = await programClassPath('client-5.5', join(javaSources, 'GapClient.java'))
  const dir = temporaryDirectory('stock-probe')
  const cluster = await raftmqUp({ dir, stableAddress, args: ['--no-console', '--no-grpc'] })
  try {
    const { namesrv } = cluster
    await runRaftmq(['topic', 'create', '-n', namesrv, TOPIC, '--queues', '4'])
    const java = startJava({ classPath, main: 'GapClient', arguments: [namesrv, TOPIC] })
    try {
      const events: (readonly string[])[] = []
      java.stderr?.resume()
      linesOf(java, (line) => events.push(line.split(' ')))
      const times = (name: string): number[] => events.flatMap(([event, atMs]) => (event === name ? Number(atMs) : []))
      await until(
        'deliveries',
        () => times('received').length >= 20,
        () => events.length,
      )
      const file = join(dir, 'faults.properties')
      writeFileSync(file, commands ?? '')
      const target = commands === undefined ? `local:${dir}` : `commands:${file}`
      const out = join(dir, 'verify')
      const args = [`--fault=${fault}`, '--rounds=1', `--target=${target}`, '--rate=20', '--yes', `--out=${out}`]
      await runRaftmq(['verify', '-n', namesrv, ...args])
      const { begunAt, stockClient } = parseJson<{ begunAt: string; stockClient: { periods: (Probed | null)[] } }>(
        readFileSync(join(out, 'verify.json'), 'utf8'),
      )
      const [probe] = stockClient.periods
      assert.ok(probe !== undefined && probe !== null, `the probe measured nothing: ${JSON.stringify(stockClient)}`)
      const since = (name: string): number[] => [
        ...times(name).filter((atMs) => atMs > Date.parse(begunAt)),
        Date.now(),
      ]
      const acks = since('acknowledged')
      const gaps = { sendGapMs: longestGap(acks), deliveryGapMs: longestGap(since('received')) }
      const faultMs = acks.find((atMs, at) => (acks[at + 1] ?? 0) - atMs === gaps.sendGapMs) ?? 0
      const phaseMs = (faultMs - (times('started')[0] ?? 0)) % ROUTE_REFRESH_MS
      context.note(`Java: ${JSON.stringify({ ...gaps, failedSends: times('failed').length, phaseMs })}`)
      context.note(`probe: ${JSON.stringify(probe)}`)
      return { probe, java: gaps, phaseMs }
    } finally {
      await stop(java)
    }
  } finally {
    await cluster.stop()
    rmSync(dir, { recursive: true, force: true })
  }
}

/**
 * The Java client is out for as long as the probe, or until its route refresh if it needs one and that comes first. A
 * send that began before the refresh still waits for the old leader until its timeout.
 */
function assertAgreement({ probe, java, phaseMs }: Outcome): void {
  const refreshMs = probe.needsRouteRefresh ? ROUTE_REFRESH_MS - phaseMs : Infinity
  for (const key of ['sendGapMs', 'deliveryGapMs'] as const) {
    const minMs = Math.min(probe[key], refreshMs) - TOLERANCE_MS[key]
    const maxMs = Math.min(probe[key], refreshMs + SEND_TIMEOUT_MS) + TOLERANCE_MS[key]
    assert.ok(java[key] >= minMs && java[key] <= maxMs, `${key} is ${java[key]}, expected ${minMs} to ${maxMs}`)
  }
}

function scenario(name: string, setup: Case, check: (probe: Probed) => void): Scenario {
  return {
    name: `the stock probe of verify agrees with the Java client: ${name}`,
    isLong: true,
    timeoutMs: 300_000,
    skip: (target) =>
      target.name === 'raftmq' && process.platform !== 'win32' ? undefined : 'it needs raftmq up and signals',
    async run(context) {
      const outcome = await measure(context, setup)
      assert.equal(outcome.probe.needsRouteRefresh, !setup.stableAddress)
      check(outcome.probe)
      assertAgreement(outcome)
    },
  }
}

export const stockProbe: readonly Scenario[] = [
  ...['kill-leader', 'pause-leader', 'isolate-leader'].flatMap((fault) => [
    scenario(`${fault} behind a stable address`, { stableAddress: true, fault }, ({ isLowerBound }) =>
      assert.equal(isLowerBound, false),
    ),
    scenario(`${fault} without a stable address`, { stableAddress: false, fault }, ({ isLowerBound }) =>
      assert.equal(isLowerBound, true),
    ),
  ]),
  scenario(
    'a leader that is silent for longer than the route refresh',
    {
      stableAddress: false,
      fault: 'pause-leader',
      commands: "pause = kill -STOP {pid}\nresume = sh -c 'sleep 36; kill -CONT {pid}'",
    },
    ({ sendGapMs }) => assert.ok(sendGapMs > 29_000 && sendGapMs < 35_000, `a send gap of ${sendGapMs} ms`),
  ),
]
