/** Migration from the metadata files of a stock broker. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { mqadminAll } from '../support/admin.ts'
import { untilCommitted } from '../support/committed.ts'
import { Driver } from '../support/driver.ts'
import { parseJson } from '../../../testkit/json.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { leaderAddress, raftmqProgram } from '../support/raftmq.ts'
import { pause, type Scenario, until } from '../support/scenario.ts'
import { type StockTarget, startStock } from '../support/stock.ts'

const run = promisify(execFile)
const files = ['topics.json', 'subscriptionGroup.json', 'consumerOffset.json']

interface Imported {
  readonly kind: string
  readonly name: string
  readonly result: string
  readonly detail: string
}

/** `consumerOffset.json`: offsets by `topic@group`, then by queueId. */
interface OffsetsFile {
  readonly offsetTable?: Readonly<Record<string, Readonly<Record<string, number>>>>
}

/**
 * Copies the broker's files into `directory` and returns the offsets of `topic@group`. Returns an empty list if a file
 * is missing or incomplete: the broker renames the old file before writing a new one (RocketMQ ConfigManager.persist).
 */
function copyFiles(stock: StockTarget, directory: string, topicAtGroup: string): number[] {
  try {
    return files.flatMap((file) => {
      const text = stock.configuration(file).toString()
      writeFileSync(join(directory, file), text)
      // fastjson writes numeric keys without quotes.
      const { offsetTable } = parseJson<OffsetsFile>(text.replaceAll(/(?<=[{,]\s*)\d+(?=:)/g, '"$&"'))
      return Object.values(offsetTable?.[topicAtGroup] ?? {})
    })
  } catch {
    return []
  }
}

export const migration: readonly Scenario[] = [
  {
    name: 'raftmq metadata import reads topics, groups and offsets from the files of a stock broker',
    skip: (target) => (target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'),
    timeoutMs: 120_000,
    async run(context) {
      const { target } = context
      const [copied, fresh, group] = ['copied', 'fresh', 'moving'].map((prefix) => context.name(prefix))
      const names = { copied: copied ?? '', fresh: fresh ?? '', group: group ?? '' }
      const stock = await startStock({ properties: ['flushConsumerOffsetInterval=500'] })
      const directory = temporaryDirectory('moving')
      const driver = await Driver.start({ release: 'client-5.5', namesrv: stock.namesrv })
      try {
        const createCommands = [
          `updateTopic -c ${stock.cluster} -t ${names.copied} -r 4 -w 4`,
          `updateTopic -c ${stock.cluster} -t ${names.fresh} -r 3 -w 2 -p 4 -a +message.type=FIFO`,
          `updateSubGroup -c ${stock.cluster} -g ${names.group} -r 5`,
        ]
        await mqadminAll(
          stock.namesrv,
          createCommands.map((line) => line.split(' ')),
        )
        await pause(1_500)
        await driver.call('producer', { id: 'p', group: context.name('p-moving') })
        await driver.send('p', { topic: names.copied, body: 'old', count: 12, shards: 4 })
        await driver.call('push', { id: 'c', group: names.group, topic: names.copied })
        await until(
          'twelve messages',
          () => driver.received('c').length >= 12,
          () => driver.received('c').length,
        )
        await untilCommitted(await leaderAddress(stock.namesrv), names.copied, names.group, 3)
        // The broker persists the files every 500 ms, starting ten seconds after start-up.
        await until(
          'the files of the stock broker',
          () => copyFiles(stock, directory, `${names.copied}@${names.group}`).join() === '3,3,3,3',
          () => stock.output().slice(-1_000),
        )
      } finally {
        await driver.close()
        await stock.close()
      }
      try {
        // Offsets can be imported only after the operator has copied the messages.
        const here = await context.driver({ release: 'client-5.5' })
        await here.call('producer', { id: 'p', group: context.name('p-moved') })
        await mqadminAll(target.namesrv, [
          ['updateTopic', '-c', target.cluster, '-t', names.copied, '-r', '4', '-w', '4'],
        ])
        await here.send('p', { topic: names.copied, body: 'old', count: 12, shards: 4 })
        const args = [
          raftmqProgram(),
          'metadata',
          'import',
          '--yes',
          ...files.map((file) => join(directory, file)),
          '-n',
          target.namesrv,
        ]
        const { stdout } = await run(process.execPath, [...args, '--broker', target.brokers[0] ?? '', '--json'])
        const rows = parseJson<Imported[]>(stdout).map(({ kind, name, result, detail }) =>
          [kind, name, result, detail].join(' | '),
        )
        for (const row of [
          `topic | ${names.copied} | unchanged | 4 queues, perm 6`,
          `topic | ${names.fresh} | created | 3 read, 2 write queues, perm 4, message.type=FIFO`,
          `group | ${names.group} | created | 5 redeliveries`,
          ...[0, 1, 2, 3].map((queueId) => `offset | ${names.group} ${names.copied}/${queueId} | created | 3`),
        ]) {
          assert.ok(rows.includes(row), `${row} in\n${rows.join('\n')}`)
        }
        await here.send('p', { topic: names.copied, body: 'new', count: 4, shards: 4 })
        await here.call('push', { id: 'c', group: names.group, topic: names.copied })
        await until(
          'four messages',
          () => here.received('c').length >= 4,
          () => here.received('c').length,
        )
        await pause(1_000)
        const received = new Set(here.received('c').map(({ body }) => body))
        assert.deepEqual(received, new Set(['new-0', 'new-1', 'new-2', 'new-3']))
      } finally {
        rmSync(directory, { recursive: true })
      }
    },
  },
]
