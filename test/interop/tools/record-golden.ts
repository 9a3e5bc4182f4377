import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Driver } from '../support/driver.ts'
import { checkout } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { mqadmin, startStock } from '../support/stock.ts'
import { type Recorded, type Recorder, startRecorder } from './recorder.ts'

const directory = join(checkout, 'test/remoting/golden')
const largestBytes = 12 * 1024
/** Request codes recorded for the 4.9 client. Its other frames differ from 5.5 only in their values. */
const oldCodes = new Set([11, 14, 15, 34, 36, 38, 40, 105, 310, 320])
/** Request codes recorded with the binary header. They cover every field type. */
const binaryCodes = new Set([11, 12, 14, 15, 34, 36, 38, 40, 103, 105, 310, 320, 361])
/** Background requests from brokers and consumers while mqadmin runs. */
const backgroundCodes = new Set([11, 14, 15, 34, 38, 103])

async function until(what: string, condition: () => boolean): Promise<void> {
  for (let i = 0; !condition(); i++) {
    if (i > 600) throw new Error(`waited a minute for ${what}`)
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

async function client(
  recorder: Recorder,
  namesrv: string,
  release: 'client-5.5' | 'client-4.9',
  json: boolean,
): Promise<void> {
  recorder.label = release === 'client-5.5' ? '5.5.1' : '4.9.8'
  const name = `${release}-${json ? 'json' : 'rocketmq'}`.replaceAll('.', '-')
  const driver = await Driver.start({ release, namesrv, serializer: json ? 'JSON' : 'ROCKETMQ', clientIp: '127.0.0.1' })
  const topic = `golden-${name}`
  try {
    await driver.call('producer', { id: 'p', group: `${name}-producer`, instance: 'golden' })
    await driver.send('p', { topic, body: 'first', tags: 'A', keys: 'k0', 'prop.colour': 'grün' })
    await driver.call('push', {
      id: 'c',
      group: `${name}-consumer`,
      topic,
      tags: 'A || B',
      failBelow: 1,
      instance: 'golden',
    })
    const [sent] = await driver.send('p', { topic, body: 'sync', tags: 'A', keys: 'key1 key2', count: 2 })
    await driver.send('p', { topic, body: 'async', tags: 'B', mode: 'async' })
    await driver.send('p', { topic, body: 'one way', tags: 'B', mode: 'oneway' })
    await driver.send('p', { topic, bodyBytes: 5_000, tags: 'C' })
    await driver.call('batch', { id: 'p', topic, body: 'batched', tags: 'A', count: 3 })
    await driver.call('producer', {
      id: 'big',
      group: `${name}-big`,
      instance: 'golden',
      maxMessageBytes: 8 << 20,
      compressOver: 8 << 20,
    })
    await driver.send('big', { topic, bodyBytes: 5 << 20 }).catch(() => undefined)
    await until('redeliveries', () => driver.received('c').filter((m) => m.reconsumeTimes > 0).length >= 3)
    await driver.call('push', { id: 'b', group: `${name}-broadcast`, topic, model: 'BROADCASTING', instance: 'golden' })
    await driver.call('push', { id: 'o', group: `${name}-orderly`, topic, orderly: 1, instance: 'golden' })
    await until('orderly messages', () => driver.received('o').length > 0)
    await driver.call('pull', { id: 'l', group: `${name}-pull`, topic, instance: 'golden', manual: 1 })
    await driver.call('poll', { id: 'l', waitMs: 5_000 })
    await driver.call('commit', { id: 'l' })
    for (const bound of ['max', 'min', 'earliest']) {
      await driver.call('offset', { id: 'p', topic, broker: 'broker-a', queueId: 0, of: bound })
    }
    await driver.call('offset', { id: 'p', topic, broker: 'broker-a', queueId: 0, of: 'time', timestamp: 1 })
    await driver.call('query', { id: 'p', topic, key: 'k0' })
    await driver.call('view', { id: 'p', topic, msgId: sent?.offsetMsgId ?? '' })
    await new Promise((resolve) => setTimeout(resolve, 6_000))
    for (const id of ['l', 'o', 'b', 'c', 'big', 'p']) await driver.call('close', { id })
  } finally {
    await driver.close()
  }
}

async function administration(recorder: Recorder, namesrv: string): Promise<void> {
  recorder.label = 'mqadmin-5.5.1'
  const topic = 'golden-admin'
  await mqadmin(namesrv, 'updateTopic', '-c', 'DefaultCluster', '-t', topic, '-r', '4', '-w', '4')
  const driver = await Driver.start({ release: 'client-5.5', namesrv, clientIp: '127.0.0.1' })
  recorder.label = 'background'
  try {
    await driver.call('producer', { id: 'p', group: 'golden-admin-producer', instance: 'golden' })
    await driver.send('p', { topic, body: 'for the admin' })
    await driver.call('push', { id: 'c', group: 'golden-admin-group', topic, instance: 'golden' })
    await until('a message', () => driver.received('c').length > 0)
    recorder.label = 'mqadmin-5.5.1'
    await mqadmin(namesrv, 'clusterList')
    await mqadmin(namesrv, 'topicList', '-c')
    await mqadmin(namesrv, 'topicRoute', '-t', topic)
    await mqadmin(namesrv, 'topicStatus', '-t', topic)
    await mqadmin(namesrv, 'consumerProgress', '-g', 'golden-admin-group')
    await mqadmin(namesrv, 'consumerProgress', '-g', 'golden-nobody').catch(() => '')
    await mqadmin(namesrv, 'consumerConnection', '-g', 'golden-admin-group')
    await mqadmin(namesrv, 'producerConnection', '-g', 'golden-admin-producer', '-t', topic)
    await mqadmin(namesrv, 'updateSubGroup', '-c', 'DefaultCluster', '-g', 'golden-made-group')
    await mqadmin(namesrv, 'updateKvConfig', '-s', 'golden', '-k', 'key', '-v', 'value')
    await mqadmin(namesrv, 'deleteKvConfig', '-s', 'golden', '-k', 'key')
    await mqadmin(namesrv, 'wipeWritePerm', '-b', 'broker-a')
    await mqadmin(namesrv, 'addWritePerm', '-b', 'broker-a')
    await mqadmin(namesrv, 'topicRoute', '-t', 'golden-missing').catch(() => '')
    await mqadmin(namesrv, 'deleteSubGroup', '-c', 'DefaultCluster', '-g', 'golden-made-group')
    await mqadmin(namesrv, 'deleteTopic', '-c', 'DefaultCluster', '-t', topic)
  } finally {
    await driver.close()
  }
}

/** Selects one request per code and one response per response code. */
function choose(frames: readonly Recorded[]): Map<string, Recorded> {
  const chosen = new Map<string, Recorded>()
  for (const recorded of frames) {
    const { kind, requestCode, frame, bytes } = recorded
    const registration = requestCode === 103 || requestCode === 104
    const label = registration ? 'broker-5.5.1' : recorded.label
    if (label === 'background' || requestCode < 0 || bytes.length > largestBytes) continue
    if (label === '4.9.8' && !oldCodes.has(requestCode)) continue
    if (frame.serialize === 'rocketmq' && !binaryCodes.has(requestCode)) continue
    if (label.startsWith('mqadmin') && backgroundCodes.has(requestCode)) continue
    if (label.startsWith('broker') !== (registration || requestCode === 904)) continue
    const response = kind === 'response' && frame.code !== 0 ? `-${frame.code}` : ''
    const file = `${label}-${frame.serialize}-${requestCode}-${kind}${response}.bin`
    if (!chosen.has(file)) chosen.set(file, recorded)
  }
  return chosen
}

function describe(file: string, { label, kind, requestCode, frame, bytes }: Recorded): Record<string, unknown> {
  return {
    file,
    bytes: bytes.length,
    client: label,
    kind,
    requestCode,
    serialize: frame.serialize,
    code: frame.code,
    language: frame.language,
    version: frame.version,
    opaque: frame.opaque,
    flag: frame.flag,
    remark: frame.remark,
    extFields: frame.extFields,
    bodyBytes: frame.body.length,
  }
}

/** Records the traffic between stock clients and a stock broker that responds in the given header format. */
async function session(
  serializer: 'JSON' | 'ROCKETMQ',
  work: (recorder: Recorder, namesrv: string) => Promise<void>,
): Promise<readonly Recorded[]> {
  const namesrvPort = await freePorts(1)
  const brokerPort = (await freePorts(4)) + 2
  const recorder = await startRecorder(
    [namesrvPort, brokerPort].map((port) => ({ listen: { host: '127.0.0.1', port }, to: { host: '127.0.0.2', port } })),
  )
  recorder.label = 'broker-5.5.1'
  const stock = await startStock({ bindAddress: '127.0.0.2', namesrvPort, brokerPort, serializer })
  try {
    await work(recorder, stock.namesrv)
    recorder.label = 'broker-5.5.1'
  } finally {
    await stock.close()
    await recorder.close()
  }
  return recorder.frames
}

/** Records golden frames between stock clients and a stock broker and writes them under test/remoting/golden. */
export async function recordGolden(): Promise<void> {
  const frames = [
    ...(await session('JSON', async (recorder, namesrv) => {
      for (const release of ['client-5.5', 'client-4.9'] as const) {
        for (const json of [true, false]) await client(recorder, namesrv, release, json)
      }
      await administration(recorder, namesrv)
    })),
    ...(await session('ROCKETMQ', (recorder, namesrv) => client(recorder, namesrv, 'client-5.5', false))),
  ]
  mkdirSync(directory, { recursive: true })
  for (const name of readdirSync(directory)) if (name.endsWith('.bin')) rmSync(join(directory, name))
  const chosen = choose(frames)
  for (const [file, recorded] of chosen) writeFileSync(join(directory, file), recorded.bytes)
  const index = [...chosen].sort(([a], [b]) => (a < b ? -1 : 1)).map(([file, recorded]) => describe(file, recorded))
  writeFileSync(join(directory, 'index.json'), `${JSON.stringify(index, null, 1)}\n`)
  const total = [...chosen.values()].reduce((sum, recorded) => sum + recorded.bytes.length, 0)
  console.log(`${chosen.size} frames, ${total} bytes, of ${frames.length} seen`)
}
