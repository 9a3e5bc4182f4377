/**
 * Adds and strips namespace prefixes (RocketMQ NamespaceUtil). In the namespace `shop`, brokers see `shop%Orders`,
 * `shop%billing`, `%RETRY%shop%billing` and `%DLQ%shop%billing`. System topics and groups are never prefixed.
 */
import { DLQ_TOPIC_PREFIX, isSystemGroup, isSystemTopic, RETRY_TOPIC_PREFIX } from '../../message/topic-name.ts'
import { clientErrors } from './errors.ts'
import type { MessageQueue } from './message-queue.ts'

const SEPARATOR = '%'
const LEGAL = /^[\w-]{1,64}$/

export class Namespace {
  /** Empty without a namespace. */
  readonly name: string
  readonly #prefix: string

  /**
   * An undefined name disables prefixing.
   * @throws `CLIENT_OPTION`
   */
  constructor(name: string | undefined) {
    if (name !== undefined && (typeof name !== 'string' || !LEGAL.test(name))) {
      throw clientErrors.create(
        'CLIENT_OPTION',
        `namespace must be 1 to 64 letters, digits, underscores or hyphens, got ${JSON.stringify(name)}`,
      )
    }
    this.name = name ?? ''
    this.#prefix = name === undefined ? '' : name + SEPARATOR
  }

  /** Adds the prefix to a topic or group name. Idempotent. */
  wrap(name: string): string {
    if (this.#prefix === '' || isSystemTopic(name) || isSystemGroup(name)) return name
    const [systemPrefix, base] = partsOf(name)
    return base.startsWith(this.#prefix) ? name : systemPrefix + this.#prefix + base
  }

  /** Strips the prefix. Names from other namespaces are unchanged. */
  unwrap(name: string): string {
    if (this.#prefix === '') return name
    const [systemPrefix, base] = partsOf(name)
    return base.startsWith(this.#prefix) ? systemPrefix + base.slice(this.#prefix.length) : name
  }

  /**
   * Copies the fields explicitly: the argument may be a message, which exposes them as getters and must not be
   * retained.
   */
  wrapQueue({ topic, brokerName, queueId }: MessageQueue): MessageQueue {
    return { topic: this.wrap(topic), brokerName, queueId }
  }

  unwrapQueue<Queue extends MessageQueue>(queue: Queue): Queue {
    return this.#prefix === '' ? queue : { ...queue, topic: this.unwrap(queue.topic) }
  }
}

/** Splits a name into its `%RETRY%` or `%DLQ%` prefix, if any, and the rest. */
function partsOf(name: string): readonly [systemPrefix: string, base: string] {
  const systemPrefix = [RETRY_TOPIC_PREFIX, DLQ_TOPIC_PREFIX].find((prefix) => name.startsWith(prefix)) ?? ''
  return [systemPrefix, name.slice(systemPrefix.length)]
}
