/**
 * A name server and broker that does only what the row `plain` needs: no index, validation, offsets, election or
 * recovery. It keeps a message in memory until its only consumer has pulled it.
 */
import { present } from '../../src/lib/assert.ts'
import { recordLength, writeRecord } from '../../src/message/record-writer.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { decodeCommand, Flag, type RemotingCommand } from '../../src/remoting/command.ts'
import type { HeaderRecord } from '../../src/remoting/fields.ts'
import { type Body, FrameWriter } from '../../src/remoting/frame-writer.ts'
import { frameSplitter } from '../../testkit/frames.ts'
import { parseJson } from '../../testkit/json.ts'
import { listen } from './connections.ts'

const BROKER = 'broker-a'
const QUEUES = 8

type Respond = (header?: HeaderRecord, body?: Body) => void

class Queue {
  nextOffset = 0
  #firstOffset = 0
  readonly #committed: Buffer[] = []
  #held: (() => void) | undefined

  add(record: Buffer): void {
    this.#committed.push(record)
    // The pull also gets the other messages of this commit.
    if (this.#held !== undefined) queueMicrotask(this.#held)
    this.#held = undefined
  }

  pull(offset: number, count: number, respond: Respond): void {
    this.#firstOffset += this.#committed.splice(0, offset - this.#firstOffset).length
    const answer = (): void => {
      const records = this.#committed.slice(0, count)
      const maxOffset = this.#firstOffset + this.#committed.length
      const nextBeginOffset = this.#firstOffset + records.length
      respond({ nextBeginOffset, minOffset: 0, maxOffset, suggestWhichBrokerId: 0 }, records)
    }
    if (this.#committed.length > 0) answer()
    else this.#held = answer
  }
}

const json = (value: object): Buffer => Buffer.from(JSON.stringify(value))

export function serve(port: number, threads: number, store: (record: Buffer, done: () => void) => void): void {
  const host = { ip: Uint8Array.of(127, 0, 0, 1), port }
  const broker = { cluster: 'DefaultCluster', brokerName: BROKER, brokerAddrs: { 0: `127.0.0.1:${port}` } }
  const topics = new Map<string, Queue[]>()
  const consumers = new Map<string, string>()
  const queueOf = (topic: string, queueId: number): Queue => {
    const queues = topics.get(topic) ?? Array.from({ length: QUEUES }, () => new Queue())
    topics.set(topic, queues)
    return present(queues[queueId], 'a queue')
  }

  function send({ fields, body }: RemotingCommand, respond: Respond): void {
    const draft = {
      topic: fields.get('b') ?? '',
      queueId: Number(fields.get('e')),
      sysFlag: Number(fields.get('f')),
      bornTimestampMs: Number(fields.get('g')),
      properties: Buffer.from(fields.get('i') ?? ''),
      bornHost: host,
      storeHost: host,
      reconsumeTimes: 0,
      preparedTransactionOffset: 0,
      flag: 0,
      body,
    }
    const queue = queueOf(draft.topic, draft.queueId)
    const queueOffset = queue.nextOffset++
    const record = Buffer.allocUnsafe(recordLength(draft))
    writeRecord(draft, record, 0, { queueOffset, offset: 0, storeTimestampMs: draft.bornTimestampMs })
    store(record, () => {
      respond({ msgId: '0', queueId: draft.queueId, queueOffset })
      queue.add(record)
    })
  }

  function handle(request: RemotingCommand, respond: Respond): void {
    const field = (name: string): string => request.fields.get(name) ?? ''
    switch (request.code) {
      case RequestCode.SEND_MESSAGE_V2:
        return send(request, respond)
      case RequestCode.PULL_MESSAGE: {
        const queue = queueOf(field('topic'), Number(field('queueId')))
        return queue.pull(Number(field('queueOffset')), Number(field('maxMsgNums')), respond)
      }
      case RequestCode.GET_BROKER_CLUSTER_INFO:
        return respond(
          {},
          json({ brokerAddrTable: { [BROKER]: broker }, clusterAddrTable: { [broker.cluster]: [BROKER] } }),
        )
      case RequestCode.GET_ROUTEINFO_BY_TOPIC: {
        const queues = { brokerName: BROKER, perm: 6, readQueueNums: QUEUES, writeQueueNums: QUEUES, topicSysFlag: 0 }
        return respond({}, json({ brokerDatas: [broker], queueDatas: [queues], filterServerTable: {} }))
      }
      case RequestCode.HEART_BEAT: {
        type Heartbeat = { clientID: string; consumerDataSet: { groupName: string }[] }
        const { clientID, consumerDataSet } = parseJson<Heartbeat>(request.body.toString())
        for (const { groupName } of consumerDataSet) consumers.set(groupName, clientID)
        return respond()
      }
      case RequestCode.GET_CONSUMER_LIST_BY_GROUP:
        return respond({}, json({ consumerIdList: [consumers.get(field('consumerGroup')) ?? []].flat() }))
      case RequestCode.QUERY_CONSUMER_OFFSET:
        return respond({ offset: 0 })
      default:
        return respond()
    }
  }

  listen(port, threads, (write) => {
    const writer = new FrameWriter()
    const flush = (): void => write(writer.take())
    return frameSplitter((frame) => {
      const request = decodeCommand(frame, 4)
      const { form, language, version, opaque } = request
      const head = { form, language, version, opaque, code: ResponseCode.SUCCESS, flag: Flag.RESPONSE }
      handle(request, (header, body) => {
        if (request.isOneway) return
        if (writer.bytes === 0) process.nextTick(flush)
        writer.write(head, header, undefined, body)
      })
    })
  })
}
