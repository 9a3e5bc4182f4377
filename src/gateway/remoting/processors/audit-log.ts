/**
 * What administrators change is told in the log of the node that did it, with who asked: somebody will look for who deleted a topic,
 * or why a group reads again what it had read.
 */
import type { Log } from '../../../lib/log.ts'
import { SubscriptionGroupConfig, SubscriptionGroupList } from '../../../remoting/bodies/group.ts'
import { SetMessageRequestModeRequestBody } from '../../../remoting/bodies/queue.ts'
import { CreateTopicListRequestBody } from '../../../remoting/bodies/topic.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import type { Call, Reply, Route } from '../../../remoting/route.ts'
import { AccessField } from '../../../remoting/signature.ts'

/** Of a request that was done; undefined: it changed nothing. Bodies of users have their passwords: these are not shown. */
type Shown = (call: Pick<Call, 'fields' | 'body'>) => object | undefined

const fields =
  (...names: readonly string[]): Shown =>
  ({ fields }) =>
    Object.fromEntries(names.map((name) => [name, fields.get(name)]))

const changes: ReadonlyMap<number, readonly [text: string, shown: Shown]> = new Map([
  [
    RequestCode.UPDATE_AND_CREATE_TOPIC,
    ['a topic was created or changed', fields('topic', 'readQueueNums', 'writeQueueNums', 'perm', 'attributes')],
  ],
  [
    RequestCode.UPDATE_AND_CREATE_TOPIC_LIST,
    [
      'topics were created or changed',
      ({ body }) => ({ topics: CreateTopicListRequestBody.decode(body).topicConfigList.length }),
    ],
  ],
  [RequestCode.DELETE_TOPIC_IN_BROKER, ['a topic was deleted', fields('topic')]],
  [
    RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
    ['a group was created or changed', ({ body }) => ({ group: SubscriptionGroupConfig.decode(body).groupName })],
  ],
  [
    RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
    [
      'groups were created or changed',
      ({ body }) => ({ groups: SubscriptionGroupList.decode(body).groupConfigList.length }),
    ],
  ],
  [RequestCode.DELETE_SUBSCRIPTIONGROUP, ['a group was deleted', fields('groupName', 'cleanOffset')]],
  [
    RequestCode.UPDATE_AND_GET_GROUP_FORBIDDEN,
    [
      'a group may read a topic, or not',
      (call) => (call.fields.get('readable') === undefined ? undefined : fields('group', 'topic', 'readable')(call)),
    ],
  ],
  [
    RequestCode.SET_MESSAGE_REQUEST_MODE,
    ['a group gets its messages in another way', ({ body }) => SetMessageRequestModeRequestBody.decode(body)],
  ],
  [
    RequestCode.INVOKE_BROKER_TO_RESET_OFFSET,
    ['offsets of a group were reset', fields('group', 'topic', 'timestamp', 'queueId', 'offset')],
  ],
  [RequestCode.CLONE_GROUP_OFFSET, ['offsets were cloned', fields('srcGroup', 'destGroup', 'topic')]],
  [RequestCode.RESUME_CHECK_HALF_MESSAGE, ['a transaction is to be checked again', fields('topic', 'msgId')]],
  [RequestCode.UPDATE_BROKER_CONFIG, ['the configuration was changed', ({ body }) => ({ to: body.toString().trim() })]],
  [RequestCode.DELETE_EXPIRED_COMMITLOG, ['expired segments were told to go', fields()]],
  [RequestCode.AUTH_CREATE_USER, ['a user was created', fields('username')]],
  [RequestCode.AUTH_UPDATE_USER, ['a user was changed', fields('username')]],
  [RequestCode.AUTH_DELETE_USER, ['a user was deleted', fields('username')]],
  [RequestCode.AUTH_CREATE_ACL, ['rights were given or denied', fields('subject')]],
  [RequestCode.AUTH_UPDATE_ACL, ['rights were changed', fields('subject')]],
  [RequestCode.AUTH_DELETE_ACL, ['rights were deleted', fields('subject', 'resource')]],
  [RaftmqCode.CHANGE_MEMBERS, ['the members were changed', fields('change', 'id', 'place', 'by')]],
  [RaftmqCode.TRANSFER_LEADERSHIP, ['leadership was handed over', fields('to')]],
  [RaftmqCode.ACCEPT_DOUBT, ['votes in doubt count until somebody leads', fields('voters')]],
] satisfies [number, readonly [string, Shown]][])

/** `row`, which tells the log what it did where an administrator asked for a change. */
export function tellingChanges(row: Route<unknown>, log: Log): Route<unknown> {
  const change = changes.get(row.code)
  if (change === undefined) return row
  const [text, shown] = change
  const tell = (call: Call, reply: Reply): Reply => {
    // UPDATE_BROKER_CONFIG fails with `applied` if the change took effect but was not saved.
    const isApplied = reply.code === ResponseCode.SUCCESS || (reply.header !== undefined && 'applied' in reply.header)
    const what = isApplied ? shown(call) : undefined
    const user = call.fields.get(AccessField.accessKey)
    if (what !== undefined) log.info({ client: call.connection.remoteAddress, user, ...what }, text)
    return reply
  }
  return {
    ...row,
    handle(header, call) {
      const done = row.handle(header, call)
      return done instanceof Promise ? done.then((reply) => tell(call, reply)) : done && tell(call, done)
    },
  }
}
