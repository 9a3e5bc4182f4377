import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { register } from '../../../src/cli/commands/measure/verify.ts'
import type { ConnectionOptions } from '../../../src/cli/support/environment.ts'
import { Admin } from '../../../src/client/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { formatProperties } from '../../../src/lib/properties.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import type { Verification } from '../../../src/tools/verify/verification.ts'
import { parseJson } from '../../../testkit/json.ts'
import { clientAs, tlsProperties } from '../../support/certificates.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { runWith, terminal } from '../../support/terminal.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

const run = runWith([register])
const SENDS: readonly number[] = [RequestCode.SEND_MESSAGE, RequestCode.SEND_MESSAGE_V2, RequestCode.SEND_BATCH_MESSAGE]

/** Runs the load until `meanwhile` resolves, then presses Ctrl-C. */
async function verify(
  args: readonly string[],
  meanwhile: () => Promise<void>,
  connectionOptions: ConnectionOptions = {},
) {
  const out = temporaryDirectory()
  const at = terminal()
  const running = run(['verify', '--seconds', '3600', '--out', out, ...args], {
    ...at,
    io: { ...at.io, connectionOptions },
  })
  const hasBegun = (): boolean => /sending to|report: /.test(at.text().notes)
  await Promise.race([running, until('the load starts', hasBegun, 120_000).then(meanwhile)])
  at.interrupt.abort()
  const outcome = await running
  const read = (name: string): string => readFileSync(join(out, name), 'utf8')
  return {
    ...outcome,
    result: parseJson<Verification>(read('verify.json')),
    html: read('verify.html'),
    xml: read('verify.xml'),
    history: read('history.ndjson'),
  }
}

const isOfLoad = (record: Buffer | string): boolean => !/stock-probe|sustained-rate/.test(record.toString())

async function moreStored(fake: FakeCluster): Promise<void> {
  const goal = fake.bodies('T').length + 100
  await until('more messages are stored', () => fake.bodies('T').length >= goal)
}

/** Verifies a fake broker, on which `tamper` runs once during the load. */
async function verifyFake(tamper: (fake: FakeCluster) => void, ...args: string[]) {
  const fake = await clusterWithTopic()
  return verify(['-n', fake.namesrv, '-t', 'T', ...args], async () => {
    await moreStored(fake)
    tamper(fake)
    await moreStored(fake)
  })
}

test('passes across a leader kill, with TLS and credentials, and deletes its topic', async () => {
  const dir = temporaryDirectory()
  const secured = { ...tlsProperties, 'tls.server.mode': 'enforcing' }
  mkdirSync(join(dir, 'namesrv'))
  writeFileSync(join(dir, 'namesrv/namesrv.properties'), formatProperties(Object.entries(secured)))
  const users = {
    authenticationEnabled: 'true',
    initAuthenticationUser: '{"username":"root","password":"root-secret"}',
  }
  const cluster = await startCluster({ dir, properties: { ...secured, ...users } })
  onTestFinished(() => cluster.close())
  const access = { tls: clientAs('client'), accessKey: 'root', secretKey: 'root-secret' }
  const admin = opened(new Admin({ namesrv: cluster.namesrv, ...access }))
  const topics = async (): Promise<string[]> => (await admin.topics()).filter((name) => name.includes('verify-'))
  const stored = async (): Promise<number> => {
    const queues = await admin
      .topicStats((await topics()).find((name) => name.startsWith('raftmq-')) ?? '')
      .catch(() => [])
    return queues.reduce((sum, { maxOffset }) => sum + maxOffset, 0)
  }
  const killLeader = async (): Promise<void> => {
    const measured = await stored()
    await until('messages are stored', async () => (await stored()) > measured + 100, 120_000)
    const leader = present(cluster.leader(), 'a leader')
    cluster.kill(leader)
    await cluster.ready()
    await cluster.restart(leader)
    const before = await stored()
    await until('more messages are stored', async () => (await stored()) > before + 100, 120_000)
  }
  const args = ['-n', cluster.namesrv, '--rate', '50', '--safety-only']
  const { error, out, notes, html, result } = await verify(args, killLeader, access)
  expect(error).toBeUndefined()
  // The share of this short load that the failover takes depends on the speed of the machine.
  expect(result.recovery.problems.filter((problem) => !problem.startsWith('groups down'))).toEqual([])
  expect(out).toMatch(/^\n[\d,]+ messages sent/)
  expect(html).toContain('broker-a: sync flush, sync replication')
  expect(notes).toContain('PASSED')
  expect(result.delivered).toBeGreaterThanOrEqual(result.acknowledged)
  expect(result.replicas.filter((replica) => replica.error === null).length).toBeGreaterThanOrEqual(2)
  expect(result.acknowledged).toBeGreaterThan(0)
  expect(result.stockClient).toMatchObject({ periods: [{}], error: null })
  await until('the topic is deleted', async () => (await topics()).length === 0)
})

test('names the version, the machine and the workload in every report', async () => {
  const { out, html, xml, result } = await verifyFake(() => {}, '--rate', '200')
  const { version, machine, workload } = result.provenance
  expect([version, workload]).toEqual(['1.2.3', '128 B messages, batched, at 200 messages/s'])
  expect(machine).toContain(`Node.js ${process.version}`)
  for (const report of [out, html, xml]) {
    for (const fact of [version, machine, workload]) expect(report).toContain(fact)
  }
})

test('fails when acknowledged messages are lost', async () => {
  const { error, out, html, result } = await verifyFake(
    (fake) => {
      const queue = fake.topics.get('T')?.queues.find((records) => records.filter(isOfLoad).length > 10) ?? []
      queue.splice(queue.indexOf(present(queue.filter(isOfLoad).at(-10), 'a record')))
    },
    // The live consumers may be past the new end of the queue, and are then awaited for this long.
    '--read-timeout',
    '20',
  )
  expect(result.counts.lost).toBe(10)
  expect(error).toMatch(/^FAILED: lost: 10\b/)
  expect(out).toMatch(/^lost +10 +VIOLATION /m)
  expect(html).toContain('When the lost messages were acknowledged')
  expect(html).not.toMatch(/<script|https?:\/\/|NaN|undefined|Infinity/)
})

test('fails when the broker stores a message twice', async () => {
  const { error } = await verifyFake((fake) => void fake.put('T', 0, fake.bodies('T').find(isOfLoad) ?? ''))
  expect(error).toMatch(/^FAILED: duplicated: 1\b/)
})

function skipOne(fake: FakeCluster): void {
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.PULL_MESSAGE || fields.get('consumerGroup') !== 'raftmq-verify-live') return undefined
    if (fields.get('topic') !== 'T') return undefined
    const queueOffset = Number(fields.get('queueOffset'))
    const records = fake.topics.get('T')?.queues[Number(fields.get('queueId'))] ?? []
    const end = records.length
    // A consumer that is sent past the end of the queue returns to it, so it must ask again once there is a message.
    const next = Math.min(queueOffset + 1, end)
    if (next > queueOffset && isOfLoad(records[queueOffset] ?? '')) fake.fault = undefined
    const header = { nextBeginOffset: next, minOffset: 0, maxOffset: end, suggestWhichBrokerId: 0 }
    return { code: ResponseCode.PULL_RETRY_IMMEDIATELY, header }
  }
}

test('fails when the live consumers are made to skip a message', async () => {
  const fake = await clusterWithTopic()
  const { error } = await verify(['-n', fake.namesrv, '-t', 'T', '--read-timeout', '10'], async () => {
    skipOne(fake)
    await until('a message is skipped', () => fake.fault === undefined)
    await moreStored(fake)
  })
  expect(error).toMatch(/^FAILED: skipped: 1\b/)
})

test('fails when an acknowledged consumer offset goes back', async () => {
  const fake = await clusterWithTopic()
  const queries = (): number => fake.requests.filter((code) => code === RequestCode.QUERY_CONSUMER_OFFSET).length
  const moreQueries = async (): Promise<void> => {
    const goal = queries() + 12
    await until('the offsets are queried', () => queries() >= goal)
  }
  const { error } = await verify(['-n', fake.namesrv, '-t', 'T'], async () => {
    await until('an offset is committed', () => (fake.committed('raftmq-verify-live', 'T', 0) ?? 0) > 0)
    await moreQueries()
    fake.fault = ({ code }) =>
      code === RequestCode.QUERY_CONSUMER_OFFSET ? { code: 0, header: { offset: 0 } } : undefined
    await moreQueries()
    fake.fault = undefined
  })
  expect(error).toMatch(/^FAILED: offset regressions: /)
})

test('fails when a follower returns other messages than the leader', async () => {
  const fake = opened(await FakeCluster.start({ nodes: 2 }))
  const [queue = []] = fake.createTopic('T', 1).queues
  fake.fault = ({ code }, node) => {
    if (code !== RequestCode.PULL_MESSAGE || node === fake.leader) return undefined
    const other = fake.createTopic('T', 1).queues[0] ?? []
    while (other.length < queue.length) fake.put('T', 0, 'other')
    const header = { nextBeginOffset: other.length, minOffset: 0, maxOffset: other.length, suggestWhichBrokerId: 0 }
    return { code: 0, header, body: Buffer.concat(other) }
  }
  const { error, result } = await verify(['-n', fake.namesrv, '-t', 'T'], () => moreStored(fake))
  expect(error).toMatch(/^FAILED: overwritten: /)
  expect(result.replicas).toHaveLength(2)
})

test('ignores the messages of other producers', async () => {
  expect((await verifyFake((fake) => void fake.put('T', 0, 'other'))).error).toBeUndefined()
})

test('starts the load when the live consumers have passed the earlier messages of the topic', async () => {
  const fake = await clusterWithTopic()
  for (let count = 0; count < 500; count++) fake.put('T', 0, 'other')
  const { history } = await verify(['-n', fake.namesrv, '-t', 'T', '--rate', '40'], () => moreStored(fake))
  const beforeLoad = history.slice(0, history.indexOf('"type":"sent"'))
  expect(beforeLoad.split('"type":"passed"').length).toBeGreaterThan(500)
})

test('fails when a gap exceeds --max-gap-ms', async () => {
  // At this rate, the load itself pauses for longer than the limit.
  const { error } = await verifyFake(() => {}, '--rate', '1', '--max-gap-ms', '1')
  expect(error).toMatch(/^FAILED: longest send gap: /)
})

const rejectMost = async (...args: string[]) => {
  const fake = await clusterWithTopic()
  return verify(['-n', fake.namesrv, '-t', 'T', ...args], async () => {
    await moreStored(fake)
    let rejected = 0
    fake.fault = ({ code }) => {
      if (!SENDS.includes(code)) return undefined
      rejected += 1
      return { code: ResponseCode.MESSAGE_ILLEGAL }
    }
    await until('many sends are rejected', () => rejected > fake.bodies('T').filter(isOfLoad).length)
    fake.fault = undefined
    await moreStored(fake)
  })
}

test('fails recovery if most sends are rejected, and passes with --safety-only', async () => {
  const { error, result, xml } = await rejectMost()
  expect(error).toMatch(/^FAILED: sends acknowledged: /)
  expect(result).toMatchObject({ safety: { status: 'passed' }, recovery: { status: 'failed' } })
  expect(xml).toContain('<failure message="sends acknowledged: ')
  const lenient = await rejectMost('--safety-only')
  expect(lenient).toMatchObject({ error: undefined, result: { recovery: { status: 'failed' } } })
  expect(lenient.xml).not.toContain('<failure')
})

test('is inconclusive, and starts no load, if the cluster cannot carry the given rate', async () => {
  const fake = await clusterWithTopic()
  fake.fault = ({ code }) => (SENDS.includes(code) ? { code: ResponseCode.MESSAGE_ILLEGAL } : undefined)
  const { error, result, html, xml } = await verify(['-n', fake.namesrv, '-t', 'T', '--rate', '40'], async () => {})
  expect(error).toMatch(/^INCONCLUSIVE: the cluster sustains 0 messages\/s, and the load needs 40/)
  expect(result).toMatchObject({ sent: 0, safety: { status: 'inconclusive' }, recovery: { status: 'inconclusive' } })
  expect(html).not.toMatch(/NaN|undefined|Infinity/)
  expect(xml).not.toContain('<failure')
})

test('fails recovery if a node does not return', async () => {
  const fake = opened(await FakeCluster.start({ nodes: 2 }))
  fake.createTopic('T', 1)
  const { error } = await verify(['-n', fake.namesrv, '-t', 'T', '--recovery-timeout', '1'], async () => {
    await moreStored(fake)
    fake.fault = ({ code }, node) =>
      code === RequestCode.GET_BROKER_RUNTIME_INFO && node !== fake.leader ? 'disconnect' : undefined
  })
  expect(error).toBe('FAILED: nodes missing: 1 of 2.')
})

test('does not pass, and claims no loss, when the messages cannot be read back', async () => {
  const { error, out } = await verifyFake(
    (fake) => {
      fake.fault = ({ code }) =>
        code === RequestCode.PULL_MESSAGE || code === RequestCode.LITE_PULL_MESSAGE ? 'disconnect' : undefined
    },
    '--read-timeout',
    '1',
  )
  expect(error).toMatch(/^INCONCLUSIVE: cannot read T@/)
  for (const check of ['lost', 'duplicated', 'moved']) {
    expect(out).toMatch(new RegExp(`^${check} +– +not checked `, 'm'))
  }
})

test('rejects a topic that does not exist', async () => {
  const fake = await clusterWithTopic()
  const { error } = await run(['verify', '-n', fake.namesrv, '-t', 'Missing', '--out', temporaryDirectory()])
  expect(error).toBe('topic Missing does not exist or is not writable; create it, or omit --topic')
})
