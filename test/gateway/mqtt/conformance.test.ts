/**
 * The same cases run against a cluster, with the clients spread over its nodes, and against a real Mosquitto. Where the
 * two differ, the case says so. The absence of a message is shown by a later one that arrives first.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import mqttPacket, { type IPublishPacket } from 'mqtt-packet'
import { afterAll, beforeAll, describe, test } from 'vitest'
import type { ConnectOptions, RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { addressesOf, Clients, MOSQUITTO, PERSISTENT, startMosquitto, startMqttCluster } from './harness.ts'

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')
const summary = ({ topic, payload, qos, retain }: IPublishPacket): string =>
  `${topic} ${String(payload)} q${qos}${retain ? ' retained' : ''}`
const willOf = (topic: string, rest: Partial<ConnectOptions['will']> = {}) => ({
  topic,
  payload: Buffer.from('gone'),
  qos: 1 as const,
  retain: false,
  ...rest,
})

const withDelayedWill = (clientId: string, willDelayInterval: number) => ({
  clientId,
  ...PERSISTENT,
  will: willOf(`delay/${clientId}`, { properties: { willDelayInterval } }),
})

for (const server of ['RaftMQ', 'Mosquitto']) {
  const isOurs = server === 'RaftMQ'
  describe.skipIf(!isOurs && MOSQUITTO === undefined)(server, { concurrent: true }, () => {
    let clients: Clients
    let stop: () => Promise<void>
    beforeAll(async () => {
      const started = isOurs ? await startMqttCluster() : await startMosquitto()
      clients = new Clients('address' in started ? [started.address] : addressesOf(started))
      stop = () => started.close()
    })
    afterAll(async () => {
      clients.close()
      await stop()
    })
    const subscriber = async (...args: Parameters<RawMqttClient['subscribe']>): Promise<RawMqttClient> => {
      const client = await clients.connect()
      await client.subscribe(...args)
      return client
    }

    test.for([3, 4, 5] as const)(
      'delivers at the lower QoS of publish and subscription (level %i)',
      async (version, { expect }) => {
        const publisher = await clients.connect({ clientId: `qos-p${version}` }, version)
        for (const granted of [0, 1, 2] as const) {
          const topic = `qos/${version}/${granted}`
          const client = await clients.connect({ clientId: `qos-${version}-${granted}` }, version)
          expect(await client.subscribe(topic, { qos: granted })).toBe(granted)
          for (const qos of [0, 1, 2] as const) {
            await publisher.publish(topic, `m${qos}`, qos)
            expect(summary(await client.receive())).toBe(`${topic} m${qos} q${Math.min(qos, granted)}`)
          }
        }
      },
    )

    test.for([
      ['w1/#', ['w1', 'w1/', 'w1/a/b'], ['w11', '/w1']],
      ['w2/+', ['w2/', 'w2/a'], ['w2', 'w2/a/b']],
      ['+/w3/+', ['/w3/', 'a/w3/b'], ['$a/w3/b', 'w3/b']],
      ['$w4/+/#', ['$w4/a', '$w4//b'], ['$w4']],
      ['w5/温度 😀//+', ['w5/温度 😀//%x|y'], ['w5/温度 😀/x', 'W5/温度 😀//x']],
    ] as const)('matches the filter %s', async ([filter, matching, others], { expect }) => {
      const client = await subscriber(filter)
      const publisher = await clients.connect()
      for (const topic of [...others, ...matching]) await publisher.publish(topic, topic)
      await publisher.publish(matching[0], 'end')
      expect(await client.receiveUntil('end')).toEqual(matching)
    })

    test('carries the longest topic, an empty payload and a large one', async ({ expect }) => {
      const topic = `long/${'x'.repeat(65_530)}`
      const client = await subscriber(topic)
      const publisher = await clients.connect()
      for (const payload of [Buffer.alloc(0), Buffer.alloc(1_500_000, 'abc')]) {
        await publisher.publish(topic, payload, 2)
        const packet = await client.receive()
        expect([packet.topic === topic, payload.equals(Buffer.from(packet.payload))]).toEqual([true, true])
      }
    })

    test('keeps the order of pipelined publishes beyond every window', async ({ expect }) => {
      const client = await subscriber('order', { qos: 1 })
      const publisher = await clients.connect()
      const payloads = Array.from({ length: 900 }, (_, at) => String(at).padEnd(600))
      for (const payload of [...payloads, 'end']) {
        publisher.send({
          cmd: 'publish',
          topic: 'order',
          payload,
          qos: 1,
          messageId: publisher.packetId(),
          retain: false,
          dup: false,
        })
      }
      for (let id = 1; id <= 901; id++) expect((await publisher.next('puback')).messageId).toBe(id)
      expect(await client.receiveUntil('end')).toEqual(payloads)
    })

    test('stores, replaces and deletes retained messages', async ({ expect }) => {
      const publisher = await clients.connect()
      for (const [topic, payload] of [
        ['r/a', '1'],
        ['r/a', '2'],
        ['r/b', '3'],
        ['r/b', ''],
      ] as const) {
        await publisher.publish(topic, payload, 1, { retain: true })
      }
      const client = await subscriber('r/#')
      await publisher.publish('r/c', '4', 1, { retain: true })
      expect([summary(await client.receive()), summary(await client.receive())]).toEqual([
        'r/a 2 q1 retained',
        'r/c 4 q1',
      ])
    })

    test('honors Retain Handling and Retain As Published', async ({ expect }) => {
      const client = await clients.connect()
      await client.publish('rh', 'kept', 1, { retain: true })
      const after = async (rh: number): Promise<string[]> => {
        await client.subscribe('rh', { rh, rap: true })
        await client.publish('rh', 'end')
        return client.receiveUntil('end')
      }
      expect([await after(1), await after(1), await after(0), await after(2)]).toEqual([['kept'], [], ['kept'], []])
      await client.publish('rh', 'live', 1, { retain: true })
      expect(summary(await client.receive())).toBe('rh live q1 retained')
    })

    test('honors No Local, subscription identifiers and UNSUBSCRIBE', async ({ expect }) => {
      const client = await clients.connect()
      const other = await clients.connect()
      await client.subscribe('nl/a', { nl: true }, { subscriptionIdentifier: 268_435_455 })
      await client.subscribe('nl/b')
      await client.publish('nl/a', 'own')
      await other.publish('nl/a', 'other')
      const { payload, properties } = await client.receive()
      expect([String(payload), properties?.subscriptionIdentifier]).toEqual(['other', 268_435_455])
      expect([await client.unsubscribe('nl/a'), await client.unsubscribe('nl/a')]).toEqual([0, 0x11])
      await other.publish('nl/a', 'late')
      await other.publish('nl/b', 'end')
      expect(await client.receiveUntil('end')).toEqual([])
    })

    test('forwards message properties, and user properties in order', async ({ expect }) => {
      const client = await subscriber('pr')
      const publisher = await clients.connect()
      const properties = {
        payloadFormatIndicator: true,
        contentType: 'text/plain',
        responseTopic: 'a/b',
        correlationData: Buffer.of(0, 1, 2),
        userProperties: { DELAY: '3', k: ['1', '2'] },
      }
      await publisher.publish('pr', 'x', 1, { properties })
      expect((await client.receive()).properties).toEqual(properties)
      // b=1, a=, b=2
      const packet = hex('30 1a 0002 7072 14 26 000162 000131 26 000161 0000 26 000162 000132 78')
      const raw = new Promise<Buffer>((resolve) => client.socket.once('data', resolve))
      publisher.send(packet)
      expect(await raw).toEqual(packet)
    })

    test('resolves topic aliases', async ({ expect }) => {
      const client = await subscriber('alias')
      const publisher = await clients.connect()
      for (const topic of ['alias', '']) await publisher.publish(topic, 'x', 1, { properties: { topicAlias: 1 } })
      expect([(await client.receive()).topic, (await client.receive()).topic]).toEqual(['alias', 'alias'])
    })

    test.for([4, 5] as const)(
      'resumes a session with its backlog and its packet ids (level %i)',
      async (version, { expect }) => {
        const topic = `session/${version}`
        const options = { clientId: `session-${version}`, ...PERSISTENT }
        const first = await clients.connect(options, version)
        const publisher = await clients.connect()
        await first.subscribe(topic)
        for (const [payload, qos] of [
          ['done', 1],
          ['open', 1],
          ['received', 2],
        ] as const) {
          await publisher.publish(topic, payload, qos)
        }
        await first.receive()
        const open = await first.next('publish')
        const received = await first.next('publish')
        await first.send({ cmd: 'pubrec', messageId: received.messageId ?? 0 }).next('pubrel')
        await first.disconnect()
        await publisher.publish(topic, 'at most once', 0)
        await publisher.publish(topic, 'offline', 1)
        const second = clients.open(version)
        expect((await second.connect(options)).sessionPresent).toBe(true)
        expect(await second.next('publish')).toMatchObject({
          messageId: open.messageId,
          dup: true,
          payload: open.payload,
        })
        expect((await second.next('pubrel')).messageId).toBe(received.messageId)
        expect(summary(await second.receive())).toBe(`${topic} offline q1`)
        expect((await clients.open(version).connect({ clientId: options.clientId })).sessionPresent).toBe(false)
      },
    )

    test('stores a QoS 2 publish once if it is repeated after a reconnect', async ({ expect }) => {
      const client = await subscriber('once')
      const packet = { cmd: 'publish', topic: 'once', payload: 'x', qos: 2, messageId: 7, retain: false } as const
      const first = await clients.connect({ clientId: 'once', ...PERSISTENT })
      await first.send({ ...packet, dup: false }).next('pubrec')
      first.socket.destroy()
      const second = await clients.connect({ clientId: 'once', ...PERSISTENT })
      await second.send({ ...packet, dup: true }).next('pubrec')
      await second.send({ cmd: 'pubrel', messageId: 7 }).next('pubcomp')
      await second.send({ ...packet, payload: 'end', dup: false }).next('pubrec')
      second.send({ cmd: 'pubrel', messageId: 7 })
      expect(await client.receiveUntil('end')).toEqual(['x'])
    })

    test('expires sessions and messages', async ({ expect }) => {
      const brief = { clientId: 'brief', clean: false, properties: { sessionExpiryInterval: 1 } }
      const first = await clients.connect({ clientId: 'expiry', ...PERSISTENT })
      const publisher = await clients.connect()
      await first.subscribe('expiry')
      await first.disconnect()
      // The will shows when the session has ended.
      const watcher = await subscriber('brief/will')
      const will = willOf('brief/will', { properties: { willDelayInterval: 600 } })
      for (const messageExpiryInterval of [1, 600]) {
        await publisher.publish('expiry', `${messageExpiryInterval}`, 1, { properties: { messageExpiryInterval } })
      }
      await publisher.publish('expiry/retained', 'x', 1, { retain: true, properties: { messageExpiryInterval: 1 } })
      ;(await clients.connect({ ...brief, will })).socket.destroy()
      await Promise.all([watcher.receive(), sleep(2_100)])
      expect((await clients.open().connect(brief)).sessionPresent).toBe(false)
      const second = await clients.connect({ clientId: 'expiry', ...PERSISTENT })
      const { payload, properties } = await second.receive()
      expect(String(payload)).toBe('600')
      expect(properties?.messageExpiryInterval).toBeLessThan(600)
      await second.subscribe('expiry/retained')
      await publisher.publish('expiry/retained', 'end')
      expect(await second.receiveUntil('end')).toEqual([])
    })

    test('publishes the will unless the client disconnects normally', async ({ expect }) => {
      const watcher = await subscriber('will/#')
      await (await clients.connect({ will: willOf('will/normal') })).disconnect()
      ;(await clients.connect({ will: willOf('will/asked') })).send({ cmd: 'disconnect', reasonCode: 4 })
      expect(summary(await watcher.receive())).toBe('will/asked gone q1')
      ;(await clients.connect({ clientId: 'lost', will: willOf('will/lost', { retain: true }) }, 4)).socket.destroy()
      expect(summary(await watcher.receive())).toBe('will/lost gone q1')
      expect(summary(await (await subscriber('will/+')).receive())).toBe('will/lost gone q1 retained')
    })

    test('delays a will, and cancels it if the session resumes', async ({ expect }) => {
      const watcher = await subscriber('delay/#')
      ;(await clients.connect(withDelayedWill('back', 600))).socket.destroy()
      await clients.connect({ clientId: 'back', ...PERSISTENT })
      ;(await clients.connect(withDelayedWill('away', 1))).socket.destroy()
      expect((await watcher.receive()).topic).toBe('delay/away')
    })

    test('closes a connection that is taken over, and publishes its will', async ({ expect }) => {
      const watcher = await subscriber('takeover')
      const first = await clients.connect({ clientId: 'takeover', will: willOf('takeover') })
      await clients.connect({ clientId: 'takeover' })
      await first.closed
      // Mosquitto 2.0 closes without DISCONNECT.
      if (isOurs) expect(first.unread).toMatchObject([{ cmd: 'disconnect', reasonCode: 0x8e }])
      expect(summary(await watcher.receive())).toBe('takeover gone q1')
    })

    // Mosquitto takes several seconds to notice.
    if (isOurs) {
      test('answers pings, and closes a silent connection', async ({ expect }) => {
        await (await clients.connect()).send({ cmd: 'pingreq' }).next('pingresp')
        const watcher = await subscriber('silent')
        const client = await clients.connect({ keepalive: 1, will: willOf('silent') })
        expect((await client.next('disconnect')).reasonCode).toBe(0x8d)
        await watcher.receive()
      })
    }

    test('respects the Receive Maximum and Maximum Packet Size of the client', async ({ expect }) => {
      const client = await clients.connect({ properties: { receiveMaximum: 2, maximumPacketSize: 100 } })
      await client.subscribe('flow', { qos: 1 })
      const publisher = await clients.connect()
      for (const payload of ['1', '2', '3']) await publisher.publish('flow', payload)
      const first = [await client.next('publish'), await client.next('publish')]
      await client.unsubscribe('none')
      expect(client.unread).toEqual([])
      for (const { messageId = 0 } of first) client.send({ cmd: 'puback', messageId })
      for (const payload of ['x'.repeat(200), 'end']) await publisher.publish('flow', payload)
      expect(await client.receiveUntil('end')).toEqual(['3'])
    })

    test('gives each message of a shared subscription to one member', async ({ expect }) => {
      const publisher = await clients.connect()
      // Mosquitto 2.0 sends retained messages to a shared subscription, contrary to §4.8.2.
      if (isOurs) await publisher.publish('jobs/old', 'retained', 1, { retain: true })
      const members = [
        await subscriber('$share/a/jobs/#'),
        await subscriber('$share/a/jobs/#'),
        await subscriber('$share/b/jobs/#'),
      ]
      const payloads = Array.from({ length: 20 }, (_, at) => `job${at + 10}`)
      for (const payload of payloads) await publisher.publish('jobs/new', payload)
      const received = (): string[][] =>
        members.map(({ unread }) =>
          unread.flatMap((packet) => (packet.cmd === 'publish' ? String(packet.payload) : [])),
        )
      await expect.poll(() => received().flat().length, { timeout: 60_000 }).toBe(40)
      const [first = [], second = [], other] = received()
      expect([first.length, [...first, ...second].sort(), other]).toEqual([10, payloads, payloads])
    })

    test('accepts packets that follow CONNECT at once, and assigns a client id', async ({ expect }) => {
      const watcher = await subscriber('eager')
      const packets = [
        { cmd: 'connect', clientId: 'eager' },
        { cmd: 'publish', topic: 'eager', payload: 'x', qos: 0, retain: false, dup: false },
        { cmd: 'disconnect' },
      ] as const
      clients.open(4).send(Buffer.concat(packets.map((packet) => mqttPacket.generate(packet))))
      await watcher.receive()
      expect((await clients.open().connect()).properties?.assignedClientIdentifier).toMatch(/./)
    })

    test.for([
      ['an unknown protocol level', '10 0d 0004 4d515454 09 02 0000 0001 61', 1],
      ['a persistent session without a client id', '10 0c 0004 4d515454 04 00 0000 0000', 2],
    ] as const)('refuses %s', async ([, bytes, returnCode], { expect }) => {
      const client = clients.open(4).send(hex(bytes))
      expect((await client.next('connack')).returnCode).toBe(returnCode)
      await client.closed
    })

    test('refuses enhanced authentication', async ({ expect }) => {
      expect((await clients.open().connect({ properties: { authenticationMethod: 'SCRAM-SHA-1' } })).reasonCode).toBe(
        0x8c,
      )
    })

    // oxlint-disable-next-line vitest/expect-expect -- the connection must close, and our reason code is checked
    test.for([
      ['a second CONNECT', '10 0e 0004 4d515454 05 02 0000 00 0001 61', 0x82],
      ['a wildcard in a topic name', '30 04 0001 23 00', 0x90],
      ['invalid UTF-8', '30 05 0002 c080 00', 0x81],
      ['U+0000', '30 05 0002 6100 00', 0x81],
      ['QoS 3', '36 06 0001 61 0001 00', 0x81],
      ['packet id 0', '32 06 0001 61 0000 00', 0x82],
      ['topic alias 0', '30 07 0001 61 03 230000', 0x94],
      ['an unknown topic alias', '30 06 0000 03 230001', 0x82],
      ['a repeated property', '30 08 0001 61 04 0100 0100', 0x82],
      ['wrong SUBSCRIBE flags', '80 07 0001 00 0001 61 00', 0x81],
      ['an invalid filter', '82 09 0001 00 0003 232f61 00', 0x81],
      ['a five-byte length', '30 ffffffff 01', 0x81],
      ['packet type 0', '00 00', 0x81],
    ] as const)('disconnects after %s', async ([, bytes, reasonCode], { expect }) => {
      const client = (await clients.connect()).send(hex(bytes))
      await client.closed
      // Mosquitto often sends another code, or none.
      if (isOurs) expect(client.unread).toMatchObject([{ cmd: 'disconnect', reasonCode }])
    })
  })
}
