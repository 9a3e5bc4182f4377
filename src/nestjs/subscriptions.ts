/** Turns decorated handlers into consumer groups and their subscriptions. */
import { isDeepStrictEqual } from 'node:util'
import type { MessageHandler } from '@nestjs/microservices'
import * as z from 'zod/mini'
import { boolean, string } from '../lib/value-types.ts'
import { optionError, parseOptions, unchecked, unknownName, type Fields } from '../client/core/validation.ts'
import { tag, type AsyncCodec, type Filter, type PushConsumerOptions } from '../client/index.ts'
import type { Log } from '../lib/log.ts'
import { codecSchema } from './payload.ts'
import { topicOf } from './topics.ts'

/** The consumer options that a handler can override. They apply to its whole group. */
const groupFields = {
  ordered: unchecked,
  concurrency: unchecked,
  maxReconsumeTimes: unchecked,
  retryPauseMs: unchecked,
  handlerTimeoutMs: unchecked,
  model: unchecked,
  from: unchecked,
  lite: z.optional(boolean),
  invisibleMs: unchecked,
}

/**
 * The second argument of `@EventPattern` and `@MessagePattern`. Handlers of one group must agree on the consumer
 * options, so give a handler its own `group` to make it `ordered`, for example.
 */
export interface RaftmqHandlerOptions
  extends Pick<
    PushConsumerOptions,
    | 'ordered'
    | 'concurrency'
    | 'maxReconsumeTimes'
    | 'retryPauseMs'
    | 'handlerTimeoutMs'
    | 'model'
    | 'from'
    | 'invisibleMs'
  > {
  /**
   * Consumes the topic's lite topics in parallel, each in order, with a `LiteConsumer`. The group must be a wildcard
   * group of the topic, and have no other handler. Of the options above, `concurrency`, `maxReconsumeTimes` and
   * `invisibleMs` apply.
   */
  readonly lite?: boolean | undefined
  /** The consumer group. Default: the server's. */
  readonly group?: string | undefined
  /** Receives only messages with one of these tags. Default: all messages. */
  readonly tags?: string | readonly string[] | undefined
  /** Receives only messages whose properties match this SQL92 expression. Cannot be combined with `tags`. */
  readonly sql?: string | undefined
  /** Converts payloads and replies. Default: the server's. */
  readonly codec?: AsyncCodec<unknown> | undefined
}

const schema = z.object({
  ...groupFields,
  group: z.optional(string),
  tags: z.optional(
    z.union([string, z.array(string).check(z.minLength(1, 'non-empty'))], 'a string or an array of strings'),
  ),
  sql: z.optional(string),
  codec: codecSchema,
} satisfies Fields<RaftmqHandlerOptions>)

/** A whole segment that other transports treat as a wildcard. Here it would silently match nothing. */
const WILDCARD = /(?:^|[./])[*>#+](?:$|[./])/

/** A method with `@EventPattern` or `@MessagePattern`. */
export interface Declaration {
  readonly pattern: unknown
  readonly callback: MessageHandler
  readonly isEvent: boolean
  readonly options: RaftmqHandlerOptions
}

export interface Handler {
  readonly pattern: string
  readonly callback: MessageHandler
  readonly isEvent: boolean
  /** Undefined matches every message. */
  readonly tags: readonly string[] | undefined
  readonly sql: string | undefined
  readonly codec: AsyncCodec<unknown> | undefined
}

export interface Group {
  readonly options: PushConsumerOptions & { readonly lite?: boolean }
  readonly handlersByTopic: Map<string, Handler[]>
}

/** @throws `CLIENT_OPTION` */
export function groupsOf(declarations: readonly Declaration[], defaults: PushConsumerOptions, log: Log): Group[] {
  const groups = new Map<string, Group>()
  for (const declaration of declarations) {
    const topic = topicOf(declaration.pattern)
    const handler = handlerOf(declaration, log)
    const overrides = Object.entries(declaration.options).filter(
      ([name, value]) => value !== undefined && (name === 'group' || Object.hasOwn(groupFields, name)),
    )
    const options = { ...defaults, ...Object.fromEntries(overrides) }
    const group = groups.getOrInsertComputed(options.group, () => ({
      options,
      handlersByTopic: new Map<string, Handler[]>(),
    }))
    const siblings = group.handlersByTopic.get(topic) ?? []
    const conflict = siblings.some(({ sql }) => sql !== handler.sql)
      ? 'sql'
      : Object.keys(groupFields).find(
          (name) => !isDeepStrictEqual(Reflect.get(options, name), Reflect.get(group.options, name)),
        )
    if (conflict !== undefined) {
      throw optionError(
        `the handler of ${handler.pattern} and another handler in group ${options.group} differ in "${conflict}"; ` +
          'give one of them its own "group"',
      )
    }
    if (declaration.options.lite === true) checkLite(declaration, handler, group)
    group.handlersByTopic.set(topic, [...siblings, handler])
  }
  return [...groups.values()]
}

/** Brokers do not filter lite topics, and a lite group is bound to one topic. */
function checkLite({ options }: Declaration, { pattern }: Handler, { handlersByTopic }: Group): void {
  const other = (['tags', 'sql', 'ordered', 'retryPauseMs', 'handlerTimeoutMs', 'model', 'from'] as const).find(
    (name) => options[name] !== undefined,
  )
  if (other !== undefined) throw optionError(`the handler of ${pattern} cannot combine "lite" with "${other}"`)
  if (handlersByTopic.size > 0) {
    throw optionError(`the lite handler of ${pattern} shares its group; give it its own "group"`)
  }
}

function handlerOf({ pattern: declared, callback, isEvent, options }: Declaration, log: Log): Handler {
  const pattern = typeof declared === 'string' ? declared : JSON.stringify(declared)
  if (typeof declared === 'string' && WILDCARD.test(pattern)) {
    throw optionError(`wildcard patterns are not supported, got ${pattern}; list the patterns, or use one with tags`)
  }
  // Not an error: the object is shared with other transports and libraries.
  for (const name of Object.keys(options).filter((key) => !Object.hasOwn(schema.shape, key))) {
    log.warn({ pattern }, unknownName('handler option', name, Object.keys(schema.shape)))
  }
  const { tags, sql } = parseOptions(schema, options, 'handler')
  if (tags !== undefined && sql !== undefined) throw optionError(`the handler of ${pattern} has both tags and sql`)
  const names = tags === undefined || tags === '*' ? undefined : [tags].flat().flatMap((names) => names.split('||'))
  return { pattern, callback, isEvent, tags: names?.map((name) => name.trim()), sql, codec: options.codec }
}

/** A group has one subscription per topic, which must cover all its handlers. */
export function filterOf(handlers: readonly Handler[]): Filter {
  const sql = handlers[0]?.sql
  if (sql !== undefined) return { sql }
  const [first, ...rest] = new Set(handlers.flatMap(({ tags }) => tags ?? []))
  const union = first === undefined ? '*' : tag(first, ...rest)
  return handlers.some(({ tags }) => tags === undefined) ? '*' : union
}
