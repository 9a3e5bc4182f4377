/** Messages that end the process of their consumer. */
import { execFile } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { Admin, AdminConnection, DeadLetters, Producer, PushConsumer } from '../../../src/client/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { until } from '../../support/until.ts'
import { sharedCluster } from '../../support/cluster.ts'

const cluster = sharedCluster({ nodes: 1 })

const access = () => ({ namesrv: cluster.namesrv, requestTimeoutMs: 60_000, log: silentLog })

/** Prints each delivery. It is killed by `poison`, and closes once it has handled `last`. */
const program = `
import { writeSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { PullConsumer, PushConsumer } from '${new URL('../../../dist/packages/client/index.js', import.meta.url).href}'
const [namesrv, name, kind] = process.argv.slice(1)
const options = { namesrv, group: name, from: 'first', maxReconsumeTimes: 2, requestTimeoutMs: 60_000, commitIntervalMs: 600_000 }
const consumer = kind === 'pull' ? new PullConsumer(options) : new PushConsumer(options)
consumer.subscribe(name)
async function handle({ body, reconsumeTimes }) {
  writeSync(1, body + '/' + reconsumeTimes + ' ')
  if (body == 'slow') await setTimeout(300)
  if (body == 'poison') process.kill(process.pid, 'SIGKILL')
  if (body == 'last') void consumer.close()
}
if (kind === 'pull' || kind === 'loop') for await (const message of consumer) await handle(message)
else if (kind === 'batches') await consumer.runBatches((messages) => Promise.all(messages.map(handle)))
else await consumer.run(handle)
`

function runProcess(name: string, kind: string): Promise<string[]> {
  return new Promise((resolve) => {
    const args = ['--input-type=module', '--eval', program, cluster.namesrv, name, kind]
    execFile(process.execPath, args, (_error, out) => resolve(out.trim().split(' ')))
  })
}

async function fill(topic: string, ...bodies: string[]): Promise<void> {
  using admin = new Admin(access())
  await admin.createTopic({ topic, queues: 1 })
  await using producer = new Producer(access())
  await producer.start()
  for (const body of bodies) await producer.send({ topic, body })
}

async function deadLetters(group: string): Promise<string[]> {
  using connection = new AdminConnection(access())
  const letters: string[] = []
  for await (const { message } of new DeadLetters(connection, group).list()) {
    letters.push(`${message.body.toString()}/${message.reconsumeTimes}`)
  }
  return letters
}

describe.concurrent('a message that kills its consumer', () => {
  test.each(['loop', 'pull', 'concurrent', 'batches'])('is dead-lettered alone: %s', async (kind) => {
    await fill(kind, 'slow', 'poison', 'last')
    const seen: string[] = []
    for (let run = 0; run < 5; run++) seen.push(...(await runProcess(kind, kind)))
    expect(seen.filter((one) => one.startsWith('poison'))).toEqual(['poison/0', 'poison/0', 'poison/1', 'poison/2'])
    expect(seen.at(-1)).toBe('last/0')
    expect(await until('the dead letter', async () => (await deadLetters(kind)).join() || false)).toBe('poison/3')
  })

  test('is not suspected after consumers have closed while it was in flight', async () => {
    await fill('closing', 'a', 'b')
    const options = { ...access(), group: 'closing', from: 'first', maxReconsumeTimes: 0, closeTimeoutMs: 0 } as const
    for (let run = 0; run < 4; run++) {
      await using consumer = new PushConsumer(options).subscribe('closing')
      let batch: number[] | undefined
      await consumer.runBatches((messages) => {
        batch ??= messages.map(({ reconsumeTimes }) => reconsumeTimes)
        return new Promise(() => undefined)
      })
      expect(await until('a batch', () => batch ?? false)).toEqual([0, 0])
    }
  })
})
