import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { nodeFileSystem } from '../../../store/index.ts'
import { verificationPage } from '../../../tools/verify/page.ts'
import { MAX_MESSAGES, verifyCluster } from '../../../tools/verify/run.ts'
import { checkRows, sendsText, verdictText } from '../../../tools/verify/verification.ts'
import { directoryArgument, integerArgument } from '../../support/arguments.ts'
import { formatTable, jsonOption, namesrvOption, print, printStatus, processIo } from '../../support/client-io.ts'
import type { ClientIo } from '../../support/client-io.ts'

interface VerifyFlags {
  readonly namesrv: string
  readonly topic?: string
  readonly group: string
  readonly seconds: number
  readonly rate: number
  readonly maxGapMs?: number
  readonly readTimeout: number
  readonly out: string
  readonly json?: boolean
}

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('verify')
    .description(
      'Send and consume a recorded load on your own RaftMQ or RocketMQ cluster while you inject faults, then read it back from every replica and check it for ' +
        'lost, skipped, duplicated and reordered messages and for gaps. Ctrl-C ends the load early and still verifies it; so does reaching ' +
        `${MAX_MESSAGES.toLocaleString('en-US')} messages. Prints a table and writes verify.html, verify.json and history.ndjson to --out. ` +
        'Exits with code 1 on a violation, or if the messages cannot be read back.',
    )
    .addOption(namesrvOption())
    .option('-t, --topic <topic>', 'existing topic to use (default: a new topic, which is deleted if the run passes)')
    .option(
      '-g, --group <group>',
      'consumer group without committed offsets, for reading back; with --topic, the live consumers use <group>-live',
      'raftmq-verify',
    )
    .option('--seconds <s>', 'duration of the load', integerArgument(1, 86_400), 60)
    .option('--rate <n>', 'messages per second, plus 100 that test ordering', integerArgument(1, 100_000), 500)
    .option(
      '--max-gap-ms <ms>',
      'fail if a broker group acknowledges nothing for longer',
      integerArgument(1, 86_400_000),
    )
    .option('--read-timeout <s>', 'how long to wait for an unavailable queue', integerArgument(1, 86_400), 120)
    .option('--out <dir>', 'output directory; earlier results are replaced', directoryArgument, 'raftmq-verify')
    .addOption(jsonOption())
    .action((flags: VerifyFlags) => verify(flags, io))
}

async function verify(flags: VerifyFlags, io: ClientIo): Promise<void> {
  const { namesrv, topic, group, seconds, maxGapMs, out } = flags
  const access = { namesrv, ...io.connectionOptions }
  const [historyPath, jsonPath, htmlPath] = [
    join(out, 'history.ndjson'),
    join(out, 'verify.json'),
    join(out, 'verify.html'),
  ]
  const lock = await nodeFileSystem.lock(out)
  try {
    for (const path of [historyPath, jsonPath, htmlPath]) rmSync(path, { force: true })
    const result = await verifyCluster({
      clock: io.clock,
      access,
      run: `${io.clock.nowMs()}-${process.pid}`,
      topic,
      group,
      seconds,
      ratePerSecond: flags.rate,
      maxGapMs,
      readTimeoutMs: flags.readTimeout * 1_000,
      historyPath,
      signal: io.interrupted(),
      print: (line) => printStatus(io, line),
    })
    const json = `${JSON.stringify(result)}\n`
    writeFileSync(jsonPath, json)
    writeFileSync(htmlPath, verificationPage(result))
    const [head, ...rows] = checkRows(result)
    await print(io, flags.json === true ? json : `${sendsText(result)}\n\n${formatTable(head, rows)}\n`)
    printStatus(io, `report: ${htmlPath}`)
    if (result.violations.length > 0) throw new Error(verdictText(result))
    printStatus(io, verdictText(result))
  } finally {
    await lock.release()
  }
}
