/** Sends: 10, 310 and 320. What needs a topic or a group to be made first waits for it and goes on the same way. */
import { offsetMessageIds } from '../../../message/message-id.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { SendMessageRequestHeader } from '../../../remoting/headers/send.ts'
import { type Call, type Route, route } from '../../../remoting/route.ts'
import type { Stored } from '../../../broker/common/ports.ts'
import type { TopicConfig } from '../../../broker/metadata/topics.ts'
import { fail, failSend, type Recover } from './failure.ts'
import { sendDrafts, type SendDraftsDeps } from './send-drafts.ts'
import { sendStore, type SendStoreDeps } from './send-store.ts'

type Header = SendMessageRequestHeader

export type SendMessageDeps = SendDraftsDeps & SendStoreDeps & { readonly recover: Recover }

export function sendMessage(deps: SendMessageDeps): Route<unknown>[] {
  const { identity } = deps
  const drafts = sendDrafts(deps)
  const store = sendStore(deps)
  const messageId = offsetMessageIds(identity.storeHost)
  const MSG_REGION = identity.regionId
  const TRACE_ON = String(identity.traceOn)

  return [
    route({ code: RequestCode.SEND_MESSAGE, request: SendMessageRequestHeader, handle }),
    route({ code: RequestCode.SEND_MESSAGE_V2, request: SendMessageRequestHeader.short, handle }),
    route({ code: RequestCode.SEND_BATCH_MESSAGE, request: SendMessageRequestHeader.short, handle }),
  ]

  function handle(header: Header, call: Call): undefined {
    const topic = drafts.ready(header)
    if (topic === undefined) prepareAndSend(header, call)
    else send(header, call, topic)
    return undefined
  }

  /** A send that needs something made first; errors after a wait have no router above them. */
  function prepareAndSend(header: Header, call: Call): void {
    drafts.prepare(header).then(
      (topic) => {
        try {
          send(header, call, topic)
        } catch (error) {
          fail(deps.recover, call, error)
        }
      },
      (error: unknown) => fail(deps.recover, call, error),
    )
  }

  function send(header: Header, call: Call, topic: TopicConfig): void {
    const refused = store.refuses(call.body.length)
    if (refused !== undefined) return failSend(deps.recover, call, refused)
    const ready = drafts.of(header, call, topic)
    const { queueId, uniqueKey, recallHandle } = ready
    call.hold()
    store.put([ready], (error, stored, code) => {
      const first = stored?.[0]
      if (stored === undefined || first === undefined) return failSend(deps.recover, call, error)
      call.respond({
        code,
        header: {
          msgId: stored.length === 1 ? messageId(first.offset) : idsOf(stored),
          queueId,
          queueOffset: first.queueOffset,
          transactionId: uniqueKey,
          recallHandle,
          MSG_REGION,
          TRACE_ON,
        },
      })
      // Stored: the log has its own copy.
      call.letGo?.()
    })
  }

  function idsOf(stored: readonly Stored[]): string {
    return stored.map(({ offset }) => messageId(offset)).join(',')
  }
}
