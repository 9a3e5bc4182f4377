import { Writable } from 'node:stream'
import { PassThrough } from 'node:stream'
import { describe, expect, test } from 'vitest'
import { Producer } from '../../src/client/producer/producer.ts'
import { PushConsumer } from '../../src/client/consumer/push-consumer.ts'
import { register as bench } from '../../src/cli/commands/measure/bench.ts'
import { register as consume } from '../../src/cli/commands/messages/consume.ts'
import { register as group } from '../../src/cli/commands/messages/group.ts'
import { register as message } from '../../src/cli/commands/messages/message.ts'
import { register as produce } from '../../src/cli/commands/messages/produce.ts'
import { register as status } from '../../src/cli/commands/cluster/status.ts'
import { register as topic } from '../../src/cli/commands/messages/topic.ts'
import { register as memberCommand } from '../../src/cli/commands/cluster/member.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { FakeCluster } from '../support/fake-broker.ts'
import { runWith, terminal } from '../support/terminal.ts'
import { until } from '../support/until.ts'
import { opened } from '../support/open.ts'
import { clusterWithTopic, isSend, unconfirmedSend } from '../support/sending.ts'

const run = runWith([message, produce, consume, status, topic, group, memberCommand, bench])

describe('produce', () => {
  test('sends one message per input line and reports the number acknowledged', async () => {
    const fake = await clusterWithTopic()
    const at = terminal('one\ntwo\r\n\nthree')
    const { out, notes, error } = await run(['produce', '-n', fake.namesrv, '-t', 'T', '--tag', 'A', '--key', 'k'], at)
    expect(error).toBeUndefined()
    expect(out).toBe('')
    expect(notes).toBe('3 messages acknowledged\n')
    expect(fake.bodies('T').sort()).toEqual(['one', 'three', 'two'])
    expect(fake.drafts('T')[0]?.properties.toString()).toContain('KEYS\u0001k\u0002TAGS\u0001A\u0002')
  })

  test('does not acknowledge a message that no slave confirmed', async () => {
    const fake = await clusterWithTopic()
    fake.fault = ({ code }) => (isSend(code) ? unconfirmedSend : undefined)
    const { notes, error } = await run(['produce', '-n', fake.namesrv, '-t', 'T', 'one'])
    expect(notes).toContain('0 messages acknowledged')
    expect(error).toMatch(/^failed to send 1 message, of which 1 may be stored; .*SLAVE_NOT_AVAILABLE/)
  })

  test('preserves the bytes of each line regardless of encoding', async () => {
    const fake = await clusterWithTopic()
    const lines = [Buffer.from('caf\u00e9', 'latin1'), Buffer.from('{"text":"one\u2028two"}'), Buffer.of(0xff, 0, 0x80)]
    const input = Buffer.concat(lines.flatMap((line) => [line, Buffer.from('\n')]))
    const { error } = await run(['produce', '-n', fake.namesrv, '-t', 'T'], terminal(input))
    expect(error).toBeUndefined()
    const bodies = fake.drafts('T').map(({ body }) => Buffer.from(body))
    expect(bodies.sort((a, b) => a.compare(b))).toEqual(lines.sort((a, b) => a.compare(b)))
  })

  test('reports a failed send before the input ends', async () => {
    const fake = await clusterWithTopic()
    fake.fault = ({ code }) => (isSend(code) ? { code: 13, remark: 'no' } : undefined)
    const at = terminal()
    const input = new PassThrough()
    input.write('one\n')
    const running = run(['produce', '-n', fake.namesrv, '-t', 'T'], { ...at, io: { ...at.io, input } })
    await until('the failure', () => at.text().notes.startsWith('send failed, continuing: '))
    fake.fault = undefined
    input.end('two\n')
    expect(await running).toMatchObject({
      error: expect.stringMatching(/^failed to send 1 message; first error: .*no$/),
    })
    expect(fake.bodies('T')).toEqual(['two'])
  })

  test('exits with a one-line error if sends fail', async () => {
    const fake = await clusterWithTopic()
    const sends: readonly number[] = [RequestCode.SEND_MESSAGE_V2, RequestCode.SEND_BATCH_MESSAGE]
    fake.fault = (call) => (sends.includes(call.code) ? { code: 13, remark: 'no' } : undefined)
    const { notes, error } = await run(['produce', '-n', fake.namesrv, '-t', 'T'], terminal('one\ntwo\n'))
    expect(notes).toContain('0 messages acknowledged')
    expect(error).toMatch(/^failed to send 2 messages; first error: .*MESSAGE_ILLEGAL: no$/)
  })
})

describe('consume', () => {
  test('prints --count messages, commits the offsets and resumes from them', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 5; n++) fake.put('T', 0, `line ${n}`)
    const args = ['consume', '-n', fake.namesrv, '-t', 'T', '-g', 'G']
    expect(await run([...args, '--count', '3'])).toMatchObject({ out: 'line 0\nline 1\nline 2\n', error: undefined })
    expect(fake.committed('G', 'T', 0)).toBe(3)
    const second = await run([...args, '--count', '2', '--json'])
    expect(
      second.out
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line)),
    ).toMatchObject([
      { topic: 'T', queueOffset: 3, body: 'line 3' },
      { topic: 'T', queueOffset: 4, body: 'line 4' },
    ])
  })

  test('prints bodies unchanged and adds base64 to the JSON of binary bodies', async () => {
    const fake = await clusterWithTopic()
    const bodies = [Buffer.from('caf\u00e9'), Buffer.from('caf\u00e9', 'latin1')]
    for (const body of bodies) fake.put('T', 0, body)
    const args = ['consume', '-n', fake.namesrv, '-t', 'T', '--count', '2']
    const at = terminal()
    const printed: Buffer[] = []
    at.io.output.on('data', (chunk: Buffer) => printed.push(chunk))
    await run([...args, '-g', 'G'], at)
    expect(Buffer.concat(printed)).toEqual(Buffer.concat(bodies.flatMap((body) => [body, Buffer.from('\n')])))
    const { out } = await run([...args, '-g', 'H', '--json'])
    const [text, bytes] = out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    expect(text).not.toHaveProperty('bodyBase64')
    expect(bytes).toMatchObject({ body: 'caf\ufffd', bodyBase64: bodies[1]?.toString('base64') })
  })

  test('consume and message print continue after a body that cannot be decompressed', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'broken', '', { sysFlag: 1 })
    fake.put('T', 0, 'whole')
    const malformed = expect.stringContaining('cannot decompress')
    const intact = expect.stringContaining('whole')
    for (const args of [
      ['consume', '-g', 'G', '--count', '2'],
      ['message', 'print'],
    ]) {
      const { out, error } = await run([...args, '-n', fake.namesrv, '-t', 'T'])
      expect([error, ...out.trim().split('\n')]).toEqual([undefined, malformed, intact])
    }
  })

  test('does not commit a message whose output fails after it was buffered', async () => {
    const fake = await clusterWithTopic()
    for (const body of ['written', 'lost']) fake.put('T', 0, body)
    const at = terminal()
    const output = new Writable({
      write: (chunk: Buffer, _encoding, done) =>
        void setImmediate(done, chunk.includes('lost') ? new Error('no space left') : undefined),
    }).on('error', () => undefined)
    const args = ['consume', '-n', fake.namesrv, '-t', 'T', '-g', 'G', '--count', '2']
    const { error } = await run(args, { ...at, io: { ...at.io, output } })
    expect([error, fake.committed('G', 'T', 0)]).toEqual(['no space left', 1])
  })

  test('shuts down gracefully on interrupt', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'only')
    const at = terminal()
    const running = run(['consume', '-n', fake.namesrv, '-t', 'T', '-g', 'G'], at)
    while (at.text().out === '') await new Promise((resolve) => setTimeout(resolve, 5))
    at.interrupt.abort()
    expect(await running).toMatchObject({ out: 'only\n', error: undefined })
    expect(fake.unregistered).toHaveLength(1)
  })

  test.each([
    ['--from', 'yesterday'],
    ['--count', '0'],
    ['--count', 'many'],
  ])('rejects %s %s with a one-line error', async (...args) => {
    const { error } = await run(['consume', '-n', 'a:1', '-t', 'T', '-g', 'G', ...args])
    expect(error).toMatch(/^error: option .* is invalid\. It .*\n$/)
  })

  test('reports that no messages were consumed', async () => {
    const fake = await clusterWithTopic()
    const at = terminal()
    const running = run(['consume', '-n', fake.namesrv, '-t', 'T', '-g', 'G'], at)
    await until('a heartbeat', () => fake.clients.size > 0)
    at.interrupt.abort()
    const { notes } = await running
    expect(notes).toBe('0 messages consumed by group G\n')
  })
})

describe('startup checks', () => {
  const commands = [['produce'], ['consume', '-g', 'G'], ['bench', 'send'], ['bench', 'consume']]

  test.each(commands)('%s %s fails fast if no name server is reachable', async (...args) => {
    const at = terminal()
    expect((await run([...args, '-n', '127.0.0.1:1', '-t', 'T'], at)).error).toBe(
      'cannot reach a name server at 127.0.0.1:1: connection refused',
    )
    expect((await run([...args, '-n', 'no-such-host.invalid:1', '-t', 'T'], terminal())).error).toMatch(
      /^cannot reach a name server at no-such-host\.invalid:1: (host not found|temporary DNS failure)$/,
    )
  })

  test.each(commands)('%s %s fails fast on an invalid topic name, even without input', async (...args) => {
    const fake = await clusterWithTopic()
    expect((await run([...args, '-n', fake.namesrv, '-t', 'a b'])).error).toContain('illegal characters')
  })

  test.each([...commands.map((args) => [...args, '-t', 'T']), ['status'], ['topic', 'list']])(
    '%s %s rejects a broker address as the name server',
    async (...args) => {
      const fake = await clusterWithTopic()
      const broker = fake.nodes[0]?.address ?? ''
      fake.fault = (call, node) => (node === fake.nodes[0] ? { code: 3, remark: `code ${call.code}?` } : undefined)
      expect((await run([...args, '-n', broker])).error).toBe(`${broker} is not a name server`)
    },
  )
})

function runtime(fake: FakeCluster): void {
  fake.runtime = (node) => {
    const id = `n${fake.nodes.indexOf(node)}`
    const isLeader = node === fake.leader
    const followers = [
      { id: 'n1', matchIndex: 90, lagEntries: 10, lagBytes: 2_500, lastContactMs: 3 },
      { id: 'n2', matchIndex: 100, lagEntries: 0, lagBytes: 0, lastContactMs: 3 },
      { id: 'n3', matchIndex: 50, lagEntries: 50, lagBytes: 5_000, lastContactMs: 60_000 },
    ]
    return {
      'raftmq.nodeId': id,
      'raftmq.pid': '4711',
      'raftmq.version': isLeader ? '0.2.0' : '0.1.0',
      'raftmq.role': isLeader ? 'leader' : 'follower',
      'raftmq.term': '7',
      'raftmq.lastIndex': '100',
      'raftmq.commitIndex': '99',
      'raftmq.stableIndex': '100',
      'raftmq.leader': 'n0',
      'raftmq.mode.flush': 'sync',
      'raftmq.mode.replication': 'async',
      'raftmq.flushedOffset': '123456',
      'raftmq.bytesOnDisk': '2000000000',
      'raftmq.clusterId': 'c1',
      ...(isLeader ? { 'raftmq.followers': JSON.stringify(followers) } : {}),
    }
  }
}

describe('status', () => {
  test('shows groups, nodes, roles, lag and disk', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    runtime(fake)
    const { out, error } = await run(['status', '-n', fake.namesrv])
    expect(error).toBeUndefined()
    const lines = out.trimEnd().split('\n')
    expect(lines[0]).toBe('broker-a (DefaultCluster): term 7, flush sync, replication async')
    expect(lines[2]).toMatch(/^ {2}n0 +4711 +127\.0\.0\.1:\d+ +leader +100 +99 +123456 +– +2\.0 GB +0\.2\.0$/)
    expect(lines[3]).toMatch(
      /^ {2}n1 +4711 +127\.0\.0\.1:\d+ +follower +100 +99 +123456 +10 \(2\.5 kB\) +2\.0 GB +0\.1\.0$/,
    )
    expect(lines[1]).toMatch(/^ {2}node +pid +address +role +last index +commit index +flushed bytes +lag entries/)
    expect(lines[4]).toMatch(/^ {2}n2 +– +– +not registered/)
    expect(lines[5]).toMatch(/^ {2}n3 +– +– +down /)
  })

  test('describes the successor of a deposed leader that is still registered as the leader', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    const followers = [{ id: 'n0', matchIndex: 90, lagEntries: 10, lagBytes: 2_500, lastContactMs: 900 }]
    const deposed = { 'raftmq.nodeId': 'n0', 'raftmq.term': '7' }
    const successor = { 'raftmq.nodeId': 'n1', 'raftmq.term': '8', 'raftmq.followers': JSON.stringify(followers) }
    fake.runtime = (node) => ({ 'raftmq.role': 'leader', ...(node === fake.leader ? deposed : successor) })
    const { out, error } = await run(['status', '-n', fake.namesrv])
    expect(out).toMatch(/^broker-a \(DefaultCluster\): term 8\n/)
    expect(out).toMatch(/^ {2}n0 .* deposed leader .* 10 \(2\.5 kB\)/m)
    expect(out).toMatch(/^ {2}n1 .*\d +leader /m)
    expect(error).toBeUndefined()
  })

  test('marks a node whose disk is full', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    fake.runtime = () => ({ 'raftmq.nodeId': 'n0', 'raftmq.role': 'follower', 'raftmq.diskFull': 'true' })
    expect((await run(['status', '-n', fake.namesrv])).out).toContain('follower (disk full)')
  })

  test('marks a node in initial sync', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    const followers = [{ id: 'n1', matchIndex: 1, lagEntries: 9, lagBytes: 90, lastContactMs: 3, state: 'initialSync' }]
    fake.runtime = (node) => ({
      'raftmq.nodeId': node === fake.leader ? 'n0' : 'n1',
      'raftmq.role': node === fake.leader ? 'leader' : 'follower',
      'raftmq.followers': JSON.stringify(followers),
    })
    expect((await run(['status', '-n', fake.namesrv])).out).toContain('follower (initial sync)')
  })

  test('prints the same information as JSON', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    runtime(fake)
    const { out } = await run(['status', '-n', fake.namesrv, '--json'])
    expect(JSON.parse(out).nodes[0]).toMatchObject({
      broker: 'broker-a',
      id: 'n0',
      pid: 4711,
      version: '0.2.0',
      role: 'leader',
      term: 7,
      lastIndex: 100,
      commitIndex: 99,
      bytesOnDisk: 2_000_000_000,
      mode: { flush: 'sync', replication: 'async' },
      followers: [{ id: 'n1', lagEntries: 10 }, { id: 'n2' }, { id: 'n3' }],
      error: null,
    })
  })

  test('shows an unreachable node', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    const second = fake.nodes[1]
    if (second === undefined) throw new Error('expected two nodes')
    void second.address
    await second.server.close(0)
    const { out } = await run(['status', '-n', fake.namesrv])
    expect(out).toMatch(/^ {2}brokerId 1 +– +127\.0\.0\.1:\d+ +no response +– /m)
    expect(out).toMatch(/\n {2}brokerId 1: cannot connect .*\n$/)
    const follower = { id: 'n7', matchIndex: 1, lagEntries: 9, lagBytes: 90, lastContactMs: 9_000 }
    fake.runtime = () => ({
      'raftmq.nodeId': 'n0',
      'raftmq.role': 'leader',
      'raftmq.followers': JSON.stringify([follower]),
    })
    const named = (await run(['status', '-n', fake.namesrv])).out
    expect(named).toMatch(/^ {2}n7 +– +127\.0\.0\.1:\d+ +down +– .* 9 \(90 B\)/m)
    expect(named).toMatch(/\n {2}n7: cannot connect .*\n$/)
  })

  test('fails if a group has no leader or a name server rejects a node', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    fake.runtime = () => ({ 'raftmq.role': 'follower' })
    expect((await run(['status', '-n', fake.namesrv])).error).toBe('broker-a has no leader')
    const rejections = JSON.stringify([{ namesrv: 'ns:1', reason: 'fenced' }])
    fake.runtime = () => ({ 'raftmq.role': 'leader', 'raftmq.namesrvRejections': rejections })
    expect((await run(['status', '-n', fake.namesrv])).error).toMatch(/^name server ns:1 rejects \S+: fenced/)
  })

  test('fails if no node responds or no broker is registered', async () => {
    const fake = await clusterWithTopic({ nodes: 1 })
    await fake.nodes[0]?.server.close(0)
    const unreachable = await run(['status', '-n', fake.namesrv, '--json'])
    expect(unreachable.error).toBe('no node reported its status')
    expect(JSON.parse(unreachable.out).nodes).toMatchObject([{ broker: 'broker-a', role: 'unreachable' }])
    const none = await run(['status', '-n', (await clusterWithTopic({ nodes: 0 })).namesrv])
    expect([none.out, none.error]).toEqual(['', 'no broker is registered'])
  })
})

describe('topic', () => {
  test('creates, lists, shows and deletes a topic', async () => {
    const fake = await clusterWithTopic()
    const at = ['-n', fake.namesrv]
    expect((await run(['topic', 'create', 'New', '--queues', '2', ...at])).notes).toBe(
      'New: 2 queues on broker-a (created)\n',
    )
    fake.put('New', 1, 'x')
    expect((await run(['topic', 'list', ...at])).out).toBe('New\nT\n')
    expect((await run(['topic', 'list', '--all', ...at])).out).toBe('New\nT\nTBW102\nbroker-a\n')
    expect((await run(['topic', 'list', '--json', ...at])).out).toBe('["New","T"]\n')
    expect((await run(['topic', 'show', 'New', ...at])).out).toMatch(
      /^New: 1 message in 2 queues on broker-a \(127.*\n.*\n.*\nbroker-a +1 +0 +1 +1/,
    )
    expect(JSON.parse((await run(['topic', 'show', 'New', '--json', ...at])).out)).toMatchObject({
      topic: 'New',
      queues: [{ queueId: 0 }, { queueId: 1, maxOffset: 1 }],
    })
    expect((await run(['topic', 'delete', 'New', '--yes', ...at])).notes).toBe('New: deleted\n')
    expect((await run(['topic', 'show', 'New', ...at])).error).toBe('topic New does not exist')
  })

  test('rejects an invalid name or an unknown broker group', async () => {
    const fake = await clusterWithTopic()
    expect((await run(['topic', 'create', 'a b', '-n', fake.namesrv])).error).toContain('illegal characters')
    expect((await run(['topic', 'create', 'A', '--broker', 'nope', '-n', fake.namesrv])).error).toBe(
      'no broker group nope is registered',
    )
  })
})

describe('group', () => {
  test('lists groups and shows their members and lag', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 5; n++) fake.put('T', 0, `${n}`)
    const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'last' }))
    await consumer.subscribe('T').run(() => undefined)
    fake.offsets.set('G T 0', 3)
    const at = ['-n', fake.namesrv]
    expect((await run(['group', 'list', ...at])).out).toBe('G\n')
    expect((await run(['group', 'list', '--all', ...at])).out).toBe('G\nTOOLS_CONSUMER\n')
    const { out } = await run(['group', 'show', 'G', ...at])
    expect(out).toContain('G: 1 member, lag 2')
    expect(out).toMatch(/^T +broker-a +0 +3 +5 +2$/m)
    expect(JSON.parse((await run(['group', 'show', 'G', '--json', ...at])).out)).toMatchObject({ group: 'G', lag: 2 })
    fake.offsets.set('G T 0', 4)
    expect((await run(['group', 'show', 'G', ...at])).out).toContain('G: 1 member, lag 1')
    expect((await run(['group', 'show', 'H', ...at])).error).toBe('consumer group H does not exist')
  })
})

describe('transfer-leader', () => {
  test('sends the request to the leader and reports a rejection', async () => {
    const fake = await clusterWithTopic()
    const at = ['member', 'transfer-leader', '-n', fake.namesrv, '--broker', 'broker-a', '--to-node']
    expect((await run([...at, 'n1'])).notes).toMatch(/^broker-a: leadership transferred to n1 in \d+ ms\n$/)
    expect((await run([...at, 'n9'])).error).toBe('request rejected with SYSTEM_ERROR: no node n9')
    expect(fake.transfers).toEqual(['n1', 'n9'])
  })
})

describe('bench', () => {
  test('send measures throughput at the maximum rate and at a fixed rate', async () => {
    const fake = await clusterWithTopic()
    const at = [
      'bench',
      'send',
      '-n',
      fake.namesrv,
      '--topic',
      'T',
      '--seconds',
      '0.3',
      '--connections',
      '2',
      '--in-flight',
      '16',
    ]
    const full = JSON.parse((await run([...at, '--json'])).out)
    expect(full).toMatchObject({
      connections: 2,
      failed: 0,
      indeterminate: 0,
      latencyMs: { p50: expect.any(Number), p999: expect.any(Number) },
    })
    expect(full.acksPerSecond).toBeGreaterThan(0)
    const paced = JSON.parse((await run([...at, '--rate', '200', '--json'])).out)
    expect(paced.acksPerSecond).toBeGreaterThan(0)
    expect(paced.acksPerSecond).toBeLessThan(260)
    expect((await run(at)).out).toMatch(/acknowledged\/s .*\nlatency p50 .*, p99 .*, p99\.9 .*, max .*; longest gap/)
  })

  test('send estimates the capacity of a group from the CPU time of its leader, or says why it cannot', async () => {
    const fake = await clusterWithTopic()
    const at = ['bench', 'send', '-n', fake.namesrv, '-t', 'T', '--seconds', '0.1', '--in-flight', '16', '--no-batch']
    runtime(fake)
    expect((await run(at)).out).toMatch(/\nno estimate of a group's capacity: \S+ does not report its CPU time/)
    let readings = 0
    fake.runtime = () => {
      readings++
      const perReading = { 'raftmq.mainThreadCpuMs': 400, 'raftmq.nowMs': 1_000, putMessageTimesTotal: 3_000 }
      return Object.fromEntries(Object.entries(perReading).map(([key, value]) => [key, String(value * readings)]))
    }
    fake.fault = ({ code }) => (code === RequestCode.SEND_BATCH_MESSAGE ? { code: 13, remark: 'a batch' } : undefined)
    const { out, error } = await run(at)
    expect(error).toBeUndefined()
    expect(out).toMatch(
      /133\.3 µs of CPU time per message sent, 40% of a core\n.* 7,500 such messages\/s; probably more/,
    )
    expect(JSON.parse((await run([...at, '--json'])).out).leaderCost).toMatchObject({ messagesPerSecondPerCore: 7_500 })
  })

  test('consume measures deliveries until the end of the topic', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 2_000; n++) fake.put('T', n % 4, 'x')
    const { out } = await run(['bench', 'consume', '-n', fake.namesrv, '--topic', 'T', '--seconds', '1', '--json'])
    expect(JSON.parse(out)).toMatchObject({ messages: 2_000, messagesPerSecond: expect.any(Number) })
  })

  test.each([
    [
      ['send', '--size', '4096', '--no-batch', '--in-flight', '8'],
      '4,096 B messages, one per request, on 1 connection',
    ],
    [['consume'], 'the messages of T, 3 B on average, read by 1 push consumer'],
  ])('%j names the version, the machine and the workload', async (args, workload) => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'abc')
    const at = ['bench', ...args, '-n', fake.namesrv, '-t', 'T', '--seconds', '0.3']
    const { provenance } = JSON.parse((await run([...at, '--json'])).out)
    expect(provenance.workload).toContain(workload)
    expect(provenance.machine).toContain(`Node.js ${process.version}`)
    expect((await run(at)).out).toContain(`${provenance.workload}. Measured by RaftMQ 1.2.3 on ${provenance.machine}.`)
  })

  test('consume fails instead of waiting for a topic that does not exist', async () => {
    const fake = await clusterWithTopic()
    expect((await run(['bench', 'consume', '-n', fake.namesrv, '-t', 'None'])).error).toBe('topic None does not exist')
  })

  test.each([
    ['--size', '0'],
    ['--seconds', '-1'],
    ['--rate', 'fast'],
    ['--in-flight', '1.5'],
  ])('rejects %s %s', async (...args) => {
    expect((await run(['bench', 'send', ...args])).error).toMatch(/^error: option .* is invalid/)
  })
})

test('a producer assigns a unique ID to every message', async () => {
  const fake = await clusterWithTopic()
  const producer = opened(new Producer({ namesrv: fake.namesrv }))
  await producer.start()
  const ids = await Promise.all([...Array(200).keys()].map((n) => producer.send({ topic: 'T', body: `${n}` })))
  expect(new Set(ids.map((result) => result.messageId)).size).toBe(200)
})
