/**
 * Finding messages: 12 by key, 33 by place (RocketMQ QueryMessageProcessor).
 *
 * A leader says that it stored them, whoever did: mqadmin and the RocketMQ Dashboard hold the address against that of the leader to
 * tell whether a message was consumed, and have it consumed again there.
 */
import { withStoreHost } from '../../../message/record-writer.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { QueryMessageRequestHeader, ViewMessageRequestHeader } from '../../../remoting/headers/query.ts'
import { type Call, type Reply, type Route, route } from '../../../remoting/route.ts'
import { MessagePermissions, type MessagePermissionsDeps } from '../../../broker/auth/message-permissions.ts'
import type { MessageStore } from '../../../store/message-store.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { Leadership } from '../../../broker/replication/leadership.ts'
import type { BrokerIdentity } from '../../../broker/common/identity.ts'

export interface QueryMessageDeps extends MessagePermissionsDeps {
  readonly options: MessagePermissionsDeps['options'] & { readonly defaultQueryMaxNum: number }
  readonly store: Pick<MessageStore, 'byKey' | 'recordAt'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly identity: Pick<BrokerIdentity, 'storeHost'>
}

/** RocketMQ MessageConst.INDEX_TAG_TYPE. Keys and unique ids are one index, whichever is asked for. */
const TAG_INDEX = 'T'

export function queryMessage(deps: QueryMessageDeps): Route<unknown>[] {
  const { store, options, leadership, identity } = deps
  const rights = new MessagePermissions(deps)
  const shown = (record: Buffer): Buffer => (leadership.isReady ? withStoreHost(record, identity.storeHost) : record)
  return [
    route({ code: RequestCode.QUERY_MESSAGE, request: QueryMessageRequestHeader, handle: byKey }),
    route({ code: RequestCode.VIEW_MESSAGE_BY_ID, request: ViewMessageRequestHeader, handle: byOffset }),
  ]

  async function byKey(header: QueryMessageRequestHeader, call: Call): Promise<Reply> {
    if (header.maxNum < 0) throw refusal('BROKER_REFUSED', `maxNum ${header.maxNum} is less than none`)
    const isUniqueKey = call.fields.get('_UNIQUE_KEY_QUERY') === 'true'
    const found = await store.byKey({
      topic: header.topic,
      key: header.key,
      isTag: !isUniqueKey && header.indexType === TAG_INDEX,
      maxCount: isUniqueKey ? options.defaultQueryMaxNum : header.maxNum,
      beginMs: header.beginTimestamp,
      endMs: header.endTimestamp,
    })
    if (found.records.length === 0) {
      throw refusal('BROKER_NOT_FOUND', 'can not find message, maybe time range not correct')
    }
    return {
      code: ResponseCode.SUCCESS,
      header: {
        indexLastUpdateTimestamp: found.lastUpdateTimestampMs,
        indexLastUpdatePhyoffset: found.lastUpdateOffset,
      },
      body: found.records.map(shown),
    }
  }

  async function byOffset({ offset }: ViewMessageRequestHeader, call: Call): Promise<Reply> {
    const record = await store.recordAt(offset)
    if (record === undefined) throw refusal('BROKER_REFUSED', `can not find message by the offset, ${offset}`)
    rights.checkView(call, record)
    return { code: ResponseCode.SUCCESS, body: shown(record) }
  }
}
