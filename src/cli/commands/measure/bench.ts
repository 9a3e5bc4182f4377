import type { Command } from 'commander'
import { Producer } from '../../../client/producer/producer.ts'
import { PushConsumer } from '../../../client/consumer/push-consumer.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { sleep } from '../../../lib/clock.ts'
import { ConsumeLoad, type ConsumeReport } from '../../../tools/load/consume-load.ts'
import type { LatencySummary } from '../../../tools/load/latency.ts'
import { type CostEstimate, startLeaderCost } from '../../../tools/load/leader-cost.ts'
import { SendLoad, type SendReport } from '../../../tools/load/send-load.ts'
import { provenanceOf, provenanceText } from '../../../tools/report/provenance.ts'
import { integerArgument, positiveArgument } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  findTopic,
  pluralize,
  print,
  printStatus,
  processIo,
  withAdmin,
} from '../../support/client-io.ts'
import { BENCH_TOPIC } from '../../../message/topic-name.ts'
import type { Admin } from '../../../client/admin/admin.ts'
import { errorMessage } from '../../../lib/errors.ts'

interface BenchFlags extends ClientFlags {
  readonly version: string
  readonly topic: string
  readonly connections: number
  readonly seconds: number
}

interface SendFlags extends BenchFlags {
  readonly size: number
  readonly inFlight: number
  readonly rate?: number
  readonly idempotent: boolean
  readonly batch: boolean
}

interface ConsumeFlags extends BenchFlags {
  readonly group?: string
}

/** `bench consume` assumes that it has reached the end of the topic after this much idle time. */
const IDLE_TIMEOUT_MS = 2_000
/** Below this share of a core, a leader's batches are small and its idle work counts for much. */
const LIGHT_LOAD_PERCENT = 50

export function register(program: Command, io: ClientIo = processIo()): void {
  const version = program.version() ?? ''
  const bench = program
    .command('bench')
    .description('Measure the throughput and latency of a running cluster from this machine.')
  clientCommand(bench, 'send', 'measure send throughput and acknowledgement latency')
    .option('-t, --topic <topic>', 'topic name', BENCH_TOPIC)
    .option('--size <bytes>', 'message body size', integerArgument(1, 4 * 1_024 * 1_024), 128)
    .option('--connections <n>', 'number of producer connections', integerArgument(1, 1_000), 1)
    .option('--in-flight <n>', 'maximum unacknowledged messages per connection', integerArgument(1, 100_000), 2_048)
    .option(
      '--rate <n>',
      'total messages per second; latency is measured from the scheduled send time (default: unlimited)',
      positiveArgument,
    )
    .option('--no-idempotent', 'send without the ids that let the broker recognize retries')
    .option('--no-batch', "send one message per request, as RocketMQ's clients do")
    .option('--seconds <s>', 'duration of the benchmark', positiveArgument, 10)
    .action((flags: SendFlags) => withAdmin(flags, io, (admin) => benchSend({ ...flags, version }, io, admin)))
  clientCommand(bench, 'consume', 'measure consume throughput, starting at the beginning of the topic')
    .option('-t, --topic <topic>', 'topic name', BENCH_TOPIC)
    .option('-g, --group <group>', 'consumer group (default: a temporary group)')
    .option('--connections <n>', 'number of consumers, each with separate connections', integerArgument(1, 1_000), 1)
    .option('--seconds <s>', 'maximum duration; stops earlier at the end of the topic', positiveArgument, 30)
    .action((flags: ConsumeFlags) => withAdmin(flags, io, (admin) => benchConsume({ ...flags, version }, io, admin)))
}

async function benchSend(flags: SendFlags, io: ClientIo, admin: Admin): Promise<void> {
  const { namesrv, topic, size, connections, inFlight, rate, seconds, json = false } = flags
  const { clock } = io
  await findTopic(flags, io)
  const producers = Array.from(
    { length: connections },
    () =>
      new Producer({
        namesrv,
        group: 'raftmq_bench',
        maxInFlight: inFlight,
        idempotent: flags.idempotent,
        compressOverBytes: Number.POSITIVE_INFINITY,
        clock,
        ...io.connectionOptions,
        ...(!flags.batch && { batch: false }),
      }),
  )
  const body = Buffer.alloc(size, 0x61)
  const message = { topic, body }
  try {
    // The first send opens the connection and may create the topic, so it is excluded from the measurement.
    for (const producer of producers) {
      await producer.start()
      await producer.send(message)
    }
    const interrupted = io.interrupted()
    const endCost = await startLeaderCost(admin, topic, 'sent')
    const load = new SendLoad({ clock, producers, inFlight, ratePerSecond: rate, message: () => message })
    let previous = 0
    const progress = clock.every(1_000, () => {
      const { acknowledged, failed, indeterminate, latencyMs, seconds: elapsedSeconds } = load.report()
      const failures = failed + indeterminate > 0 ? `, ${failed} failed, ${indeterminate} indeterminate` : ''
      printStatus(
        io,
        `${elapsedSeconds.toFixed(0).padStart(4)} s  ${formatCount(acknowledged - previous)}/s, p99 ${formatMs(latencyMs.p99)}${failures}`,
      )
      previous = acknowledged
    })
    await sleep(clock, seconds * 1_000, interrupted).catch(() => undefined)
    const report = load.report()
    progress.cancel()
    await load.stop()
    const leaderCost = await endCost()
    const provenance = provenanceOf(flags.version, sendWorkload(flags))
    await print(
      io,
      json
        ? `${JSON.stringify({ provenance, topic, size, connections, inFlight, ...rounded(report), leaderCost: rounded(leaderCost) })}\n`
        : `${sendText(report)}${costText(leaderCost, 'sent')}${provenanceText(provenance)}\n`,
    )
    const { failed, indeterminate } = report
    if (failed + indeterminate > 0) {
      throw new Error(`${failed} sends failed and ${indeterminate} have an unknown outcome`)
    }
  } finally {
    await Promise.all(producers.map((producer) => producer.close()))
  }
}

async function benchConsume(flags: ConsumeFlags, io: ClientIo, admin: Admin): Promise<void> {
  const { namesrv, topic, connections, seconds, json = false } = flags
  const { clock } = io
  if ((await findTopic(flags, io)) === undefined) throw new Error(`topic ${topic} does not exist`)
  const group = flags.group ?? `raftmq_bench_${clock.nowMs().toString(36)}`
  const consumers = Array.from({ length: connections }, () =>
    new PushConsumer({ namesrv, group, from: 'first', clock, ...io.connectionOptions }).subscribe(topic),
  )
  const load = new ConsumeLoad({ clock, consumers })
  try {
    const interrupted = io.interrupted()
    const endCost = await startLeaderCost(admin, topic, 'consumed')
    await load.start()
    const endMs = clock.monotonicMs() + seconds * 1_000
    let previous = 0
    let nextMs = clock.monotonicMs() + 1_000
    while (clock.monotonicMs() < endMs && load.idleMs < IDLE_TIMEOUT_MS && !interrupted.aborted) {
      await sleep(clock, 50, interrupted).catch(() => undefined)
      if (clock.monotonicMs() < nextMs) continue
      nextMs += 1_000
      printStatus(io, `${formatCount(load.messages - previous)}/s, ${formatCount(load.messages)} messages`)
      previous = load.messages
    }
    const report = load.report()
    const leaderCost = await endCost()
    const size = report.messages === 0 ? '' : `${formatCount(report.bytes / report.messages)} B on average, `
    const workload = `the messages of ${topic}, ${size}read by ${pluralize(connections, 'push consumer')}`
    const provenance = provenanceOf(flags.version, workload)
    await print(
      io,
      json
        ? `${JSON.stringify({ provenance, topic, group, connections, ...rounded(report), leaderCost: rounded(leaderCost) })}\n`
        : `${consumeText(report)}${costText(leaderCost, 'consumed')}${provenanceText(provenance)}\n`,
    )
  } finally {
    await Promise.all(consumers.map((consumer) => consumer.close()))
    if (flags.group === undefined) await deleteGroup(admin, group, io)
  }
}

/** The offsets of a forgotten group would hold every later message of the topic. */
async function deleteGroup(admin: Admin, group: string, io: ClientIo): Promise<void> {
  await admin.deleteGroup(group).catch((error: unknown) => {
    printStatus(
      io,
      `failed to delete the consumer group: ${errorMessage(error)}; run: raftmq group delete ${commandWord(group)}`,
    )
  })
}

function sendWorkload({ size, batch, connections, inFlight, rate, idempotent }: SendFlags): string {
  return [
    `${formatCount(size)} B messages`,
    batch ? 'batched' : 'one per request',
    ...(idempotent ? [] : ['not idempotent']),
    `on ${pluralize(connections, 'connection')} with up to ${formatCount(inFlight)} in flight each`,
    ...(rate === undefined ? [] : [`at ${rate.toLocaleString('en-US')} messages/s`]),
  ].join(', ')
}

function sendText(report: SendReport): string {
  const { acksPerSecond, acknowledged, failed, indeterminate, longestGapMs, errors } = report
  const failures = Object.entries(errors).map(([code, count]) => `  ${code}: ${count}\n`)
  return [
    `${formatCount(acksPerSecond)} acknowledged/s (${formatCount(acknowledged)} in ${report.seconds.toFixed(1)} s)\n`,
    `latency ${latencyText(report.latencyMs)}; longest gap ${formatMs(longestGapMs)}\n`,
    ...(failed + indeterminate > 0 ? [`${failed} failed, ${indeterminate} indeterminate\n`, ...failures] : []),
  ].join('')
}

function consumeText(report: ConsumeReport): string {
  const { messagesPerSecond, messages, bytes, latencyMs } = report
  const rate = `${formatCount(messagesPerSecond)} messages/s, ${(bytes / 1e6 / (report.seconds || 1)).toFixed(1)} MB/s`
  const latencyLine = latencyMs.max > 0 ? `latency from store to handler ${latencyText(latencyMs)}\n` : ''
  return `${rate} (${formatCount(messages)} in ${report.seconds.toFixed(1)} s)\n${latencyLine}`
}

function costText(cost: CostEstimate, verb: string): string {
  if ('unavailable' in cost) return `no estimate of a group's capacity: ${cost.unavailable}\n`
  const { microsPerMessage, busyPercent, messagesPerSecondPerCore } = cost
  const rate = formatCount(Number(messagesPerSecondPerCore.toPrecision(2)))
  const caveat = busyPercent < LIGHT_LOAD_PERCENT ? '; probably more, because a busier leader spends less on each' : ''
  return [
    `leader's main thread: ${microsPerMessage.toFixed(1)} µs of CPU time per message ${verb}, ${busyPercent.toFixed(0)}% of a core\n`,
    `estimate: with a core of its own, a leader would carry ${rate} such messages/s${caveat}\n`,
  ].join('')
}

function latencyText({ p50, p99, p999, max }: LatencySummary): string {
  return `p50 ${formatMs(p50)}, p99 ${formatMs(p99)}, p99.9 ${formatMs(p999)}, max ${formatMs(max)}`
}

function rounded(report: object): object {
  return Object.fromEntries(
    Object.entries(report).map(([name, value]) => [
      name,
      typeof value === 'number' ? Math.round(value * 1_000) / 1_000 : value,
    ]),
  )
}

function formatMs(value: number): string {
  return `${value < 10 ? value.toFixed(2) : value.toFixed(0)} ms`
}

function formatCount(value: number): string {
  return Math.round(value).toLocaleString('en-US')
}
