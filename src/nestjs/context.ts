import { BaseRpcContext } from '@nestjs/microservices'
import type { MessageContext, ReceivedMessage } from '../client/index.ts'

/** The value of a handler's `@Ctx()` parameter, and of `switchToRpc().getContext()` in guards and filters. */
export class RaftmqContext extends BaseRpcContext<[ReceivedMessage, MessageContext, string]> {
  /** The message, with its topic, tag, keys, properties and raw body. */
  getMessage(): ReceivedMessage {
    return this.args[0]
  }

  /** The delivery count, the abort signal and the retry settings of this delivery. */
  getDelivery(): MessageContext {
    return this.args[1]
  }

  /** The message's user properties, including the metadata that a client's `setOnDispatchHook` attached. */
  getMetadata(): Readonly<Record<string, string>> {
    return this.getMessage().userProperties
  }

  /** The handler's pattern. An object pattern is returned as JSON. */
  getPattern(): string {
    return this.args[2]
  }
}
