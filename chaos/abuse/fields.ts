/** Calls every operation with each field omitted, at its bound and above it, and checks what each user achieves. */
import { pack } from 'msgpackr'
import { isOperationName, type OperationName, operations } from '../../testkit/operations.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { describe, isObject } from '../../src/lib/guards.ts'
import { HONEST_MARK, HONEST_NAME } from '../fuzz/honest-clients.ts'
import type { Caller } from './caller.ts'
import { type Subject, validValue, variantsOf } from './requests.ts'

/** Gateways call the internal operations for themselves, and no client request maps to them. */
export const clientOperations: readonly OperationName[] = Object.keys(operations)
  .filter(isOperationName)
  .filter((name) => operations[name].isInternal !== true)

/**
 * The operations that may succeed without a permission. The list is kept apart from the operation table, so that a
 * mistake there is not repeated here.
 */
const OPEN_OPERATIONS: ReadonlySet<OperationName> = new Set<OperationName>([
  // They reveal nothing about other users.
  'ping',
  'listSystemTopics',
  'mqttAuthorize',
  // Name servers tell anyone which groups exist and which of them have a topic.
  'listExpectedGroups',
  // They do nothing unless the id belongs to the user.
  'closeLease',
  'closeConsumer',
  'unregisterClient',
])

/** They succeed without an effect on the topic that they name, unless the user holds a session or a consumer for it. */
const INERT_OPERATIONS: ReadonlySet<OperationName> = new Set<OperationName>(['mqttUpdate', 'settleDeliveries'])
/** They configure a group, which grants no access to the topics that they name. */
const GROUP_SETTINGS: ReadonlySet<OperationName> = new Set<OperationName>([
  'defineGroup',
  'defineRequestMode',
  'setRequestMode',
  'setGroupReadable',
  'updateGroups',
])

/** They leave out the rows that the user may not view, so what counts is their result. */
const FILTERED_ROWS: Partial<Record<OperationName, (result: unknown) => unknown>> = {
  summarizeGroups: (result) => result,
  summarizeTopics: (result) => result,
  // A count of omitted groups would reveal them too.
  diagnoseGroups: (result) => isObject(result) && result['omitted'] === 0 && result['groups'],
}

export interface Expectation {
  /** What the requests refer to. */
  readonly subject: Subject
  /** `open`: the `OPEN_OPERATIONS`. `own`: also the requests that do not name the honest tenant's topic or group. */
  readonly maySucceed: 'nothing' | 'open' | 'own'
}

/** Ends long polls whose wait is at its maximum. */
const POLL_MS = 200
const VIOLATIONS_SHOWN = 40

export async function tryEveryField(caller: Caller, { subject, maySucceed }: Expectation): Promise<string> {
  const violations: string[] = []
  let requests = 0
  let successes = 0
  for (const operation of clientOperations) {
    const description = describe(operations[operation].request)
    const isHarmless =
      INERT_OPERATIONS.has(operation) || (GROUP_SETTINGS.has(operation) && subject.group !== HONEST_NAME)
    const isAllowed = (request: unknown): boolean =>
      (maySucceed !== 'nothing' && OPEN_OPERATIONS.has(operation)) ||
      (maySucceed === 'own' && (isHarmless || !pack(request).includes(HONEST_NAME)))
    const revealsNothing = (outcome: unknown): boolean => {
      const rows = FILTERED_ROWS[operation]?.(outcome)
      if (!Array.isArray(rows) || maySucceed === 'nothing') return false
      return rows.length === 0 || (maySucceed === 'own' && !pack(rows).includes(HONEST_NAME))
    }
    const valid = { label: 'unchanged', isAboveBound: false, value: validValue(description, subject) }
    for (const variants of [[valid], variantsOf(description, subject)]) {
      for (const { label, isAboveBound, value } of variants) {
        const outcome = await caller.attempt(operation, value, label.startsWith('waitMs') ? POLL_MS : undefined)
        requests++
        if (!isRejection(outcome)) successes++
        const violation = violationIn(outcome, () => !isAboveBound && (isAllowed(value) || revealsNothing(outcome)))
        if (violation !== undefined) violations.push(`${operation} with ${label} ${violation}`)
      }
    }
  }
  if (violations.length > 0) {
    throw new Error([`${violations.length} violations`, ...violations.slice(0, VIOLATIONS_SHOWN)].join('\n  '))
  }
  return `${requests} requests of ${clientOperations.length} operations, ${successes} successful`
}

/** The packets of an MQTT client are rejected one by one. */
const isRejection = (outcome: unknown): boolean =>
  outcome instanceof Error ||
  (isObject(outcome) && Array.isArray(outcome['rejections']) && outcome['rejections'].length > 0)

function violationIn(outcome: unknown, maySucceed: () => boolean): string | undefined {
  if (outcome instanceof Error) {
    if (outcome.message.length > 4_096) return `failed with a text of ${outcome.message.length} characters`
    return errorCode(outcome) === undefined ? `failed without an error code: ${outcome.message}` : undefined
  }
  if (pack(outcome).includes(HONEST_MARK)) return "returned another user's message"
  return isRejection(outcome) || maySucceed() ? undefined : 'succeeded'
}
