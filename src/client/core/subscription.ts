/** Message filters and their wire representation (RocketMQ FilterAPI, SubscriptionData). */
import { tagsOf } from '../../filter/subscribed-messages.ts'
import { javaHashCode } from '../../message/tags-code.ts'
import { clientErrors } from './errors.ts'

/**
 * A message filter: `'*'` for all messages, a tag expression such as `'TagA || TagB'`, or an SQL92 expression from
 * {@link sql}.
 */
export type Filter = string | { readonly sql: string }

/**
 * Creates a filter that matches any of the given tags.
 *
 * ```ts
 * consumer.subscribe('Orders', tag('new', 'changed'))
 * ```
 * @throws `CLIENT_OPTION` if a tag is empty, is `*` or contains `|`.
 */
export function tag(...tags: readonly [string, ...string[]]): Filter {
  for (const name of tags) {
    if (typeof name !== 'string' || name.trim() === '' || name.includes('|') || name.trim() === '*') {
      throw clientErrors.create(
        'CLIENT_OPTION',
        `invalid tag ${JSON.stringify(name)}: a tag must be a non-empty string other than "*" and must not contain "|"`,
      )
    }
  }
  return tags.join(' || ')
}

/**
 * Creates a filter that matches message properties against an SQL92 expression. The broker evaluates it and requires
 * `enablePropertyFilter=true`. Syntax errors are reported when the consumer starts.
 *
 * ```ts
 * consumer.subscribe('Orders', sql("amount > 100 AND country IN ('CH', 'AT')"))
 * ```
 */
export function sql(expression: string): Filter {
  return { sql: expression }
}

export interface SubscriptionData {
  readonly classFilterMode: false
  readonly topic: string
  readonly subString: string
  readonly tagsSet: readonly string[]
  readonly codeSet: readonly number[]
  readonly subVersion: number
  readonly expressionType: 'TAG' | 'SQL92'
}

/** `subVersion` is the subscription time; the broker keeps a group's newest subscription. */
export function subscriptionOf(topic: string, filter: Filter, subVersion: number): SubscriptionData {
  const base = { classFilterMode: false, topic, subVersion } as const
  if (typeof filter !== 'string') {
    if (typeof filter?.sql !== 'string') {
      throw clientErrors.create('CLIENT_OPTION', `filter for ${topic} must be a string or sql('…')`)
    }
    if (filter.sql.trim() === '') {
      throw clientErrors.create('CLIENT_OPTION', `filter for ${topic} has an empty SQL expression`)
    }
    return { ...base, subString: filter.sql, tagsSet: [], codeSet: [], expressionType: 'SQL92' }
  }
  const tags = tagsOf(filter)
  if (filter.trim() !== '' && filter.trim() !== '*' && tags.length === 0) {
    throw clientErrors.create('CLIENT_OPTION', `filter for ${topic} contains no tag: ${JSON.stringify(filter)}`)
  }
  const joined = tags.find((tag) => tag.includes('|'))
  if (joined !== undefined) {
    // A single `|` is a likely typo that would silently skip every message.
    throw clientErrors.create(
      'CLIENT_OPTION',
      `filter for ${topic} has an invalid tag "${joined}"; separate tags with ||`,
    )
  }
  const subString = tags.length === 0 ? '*' : filter.trim()
  return { ...base, subString, tagsSet: tags, codeSet: tags.map((tag) => javaHashCode(tag)), expressionType: 'TAG' }
}

/**
 * Whether a tag matches the subscription. The broker filters by hash, so the client must check again for collisions.
 */
export function matchesTag(subscription: SubscriptionData, tag: string | undefined): boolean {
  if (subscription.tagsSet.length === 0) return true
  return tag !== undefined && subscription.tagsSet.includes(tag)
}
