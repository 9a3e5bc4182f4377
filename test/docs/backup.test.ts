/** Follows the guides to backups, recovery and tiered storage on a secured cluster. */
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { eventually, FIRST, HOSTS, Operator } from './operator.ts'

const timeout = 300_000
const SEGMENT_BYTES = 2 ** 20
const hosts = { [FIRST]: HOSTS }

/** Destroys the disks of the group, and starts it after `restore`. */
async function loseGroup(operator: Operator, restore: () => Promise<unknown>): Promise<void> {
  await operator.stop('broker-a')
  for (const host of HOSTS) rmSync(operator.local('/var/lib/raftmq/broker-a', host), { recursive: true })
  await restore()
  await operator.start('broker-a')
  await operator.run(['raftmq doctor'])
}

const restoreFile = (operator: Operator): Promise<void> =>
  loseGroup(operator, () => operator.follow('backup.md', 'Restore a group', { hosts }))

test('a group is restored to the time before a mistake, from a file, and from one node', { timeout }, async () => {
  const operator = await Operator.withCluster()
  // test/object-store checks that a directory behaves like S3.
  const store = { 's3://backups/prod': join(temporaryDirectory(), 'store') }
  await operator.run(['raftmq topic create orders --queues 1'])
  await operator.send('orders', 'first')
  await operator.follow('backup.md', 'Take a backup')
  await operator.follow('backup.md', 'Encrypt a backup')
  await expect(operator.run(['raftmq backup restore encrypted.backup --dry-run'])).rejects.toThrow('passphrase')
  await operator.follow('object-stores.md', 'Object stores', {
    values: { 's3://backups/prod?region=eu-west-1': store['s3://backups/prod'], '/mnt/archive': 'archive' },
  })
  await operator.send('orders', 'second')
  const time = new Date().toISOString()
  await operator.run(['raftmq topic delete orders --yes'])
  await operator.follow('backup.md', 'Incremental backups', { values: store })

  const values = { '2026-03-01T09:59:00Z': time, ...store }
  await loseGroup(operator, () => operator.follow('backup.md', 'Restore to a time', { hosts, values }))
  await operator.expectMessages('orders', 'first', 'second')
  await restoreFile(operator)
  await operator.send('orders', 'third')
  await operator.expectMessages('orders', 'first', 'third')

  await operator.run(['raftmq member transfer-leader --to-node n0'])
  for (const broker of operator.brokers.values()) broker.kill()
  await Promise.all([...operator.brokers.values()].map(({ ended }) => ended))
  await operator.follow('membership.md', 'Single-node recovery')
  await operator.start('broker-a', [FIRST])
  await eventually(() => operator.send('orders', 'fourth'))
  await operator.expectMessages('orders', 'first', 'third', 'fourth')
})

test('tiered messages outlive the log, and a restored group takes them over', { timeout }, async () => {
  const tierUrl = temporaryDirectory()
  const operator = await Operator.withCluster({ tierUrl, mappedFileSizeCommitLog: String(SEGMENT_BYTES) })
  const log = operator.local('/var/lib/raftmq/broker-a/commitlog', FIRST)
  const oldest = join(log, readdirSync(log).toSorted()[0] ?? '')
  const output = await operator.follow('retention.md', 'Tiered storage', {
    skip: { 'raftmq up': 'The secured cluster has a tierUrl instead.' },
    values: { '--seconds 5': '--seconds 1 --rate 100' },
    before: {
      'bench send': () => operator.send('Events', 'oldest'),
      async 'tier status'() {
        await operator.run(['raftmq topic create Filling'])
        while (readdirSync(log).filter((name) => /^\d+$/.test(name)).length < 2) {
          await operator.run(['raftmq bench send -t Filling --size 16384 --seconds 1 --rate 100'])
        }
      },
      // The guide says to repeat the command if it leaves segments.
      'bench consume': () =>
        eventually(async () => {
          await operator.run(['raftmq clean log --yes'])
          expect(existsSync(oldest)).toBe(false)
        }),
    },
  })
  const count = Number(/acknowledged\/s \((\d+) in/.exec(output)?.[1]) + 1
  await operator.run(['raftmq config set fileReservedTime=72 --broker broker-a'])
  expect(await operator.follow('backup.md', 'Take a backup')).toContain('depends on tiered storage')

  await restoreFile(operator)
  const writer = await eventually(async () => {
    const status = await operator.run(['raftmq tier status'])
    expect(status).toContain('shares objects with writer')
    return /with writer (\S+),/.exec(status)?.[1]
  })
  // The original was running a moment ago.
  await operator.follow('retention.md', 'Backups of tiered topics', { values: { WRITER: `${writer} --force` } })
  expect(await operator.run([`raftmq consume -t Events --count ${count}`])).toContain('oldest\n')
})
