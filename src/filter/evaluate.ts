/** Evaluates a filter with three-valued logic (true, false, null for unknown), as RocketMQ does. */
import type { Comparison, Expression } from './expression.ts'
import { compare, compareOrder, negated, type Value } from './value.ts'

export interface Lookup {
  /** Returns the value of the property in `slot`, or null if the message lacks it. */
  (slot: number): string | null
  /** The result of a CONTAINS, if the caller has searched a long value beforehand. */
  readonly contains?: (value: string, search: string) => boolean | undefined
}

/** Throws `Incomparable` where Java would throw; the whole filter then evaluates to false. */
export function evaluate(expression: Expression, lookup: Lookup): Value {
  switch (expression.kind) {
    case 'constant':
      return expression.value
    case 'property':
      return lookup(expression.slot)
    case 'cast': {
      const value = evaluate(expression.of, lookup)
      return value === null ? null : value === true
    }
    case 'negate':
      return negated(evaluate(expression.of, lookup))
    case 'not': {
      const value = evaluate(expression.of, lookup)
      return value === null ? null : value !== true
    }
    case 'and':
    case 'or':
      return evaluateLogical(expression.parts, expression.kind === 'or', lookup)
    case 'compare':
      return evaluateComparison(evaluate(expression.left, lookup), expression.operator, expression.right, lookup)
    case 'between': {
      const { negated: isOutside } = expression
      const value = evaluate(expression.of, lookup)
      const low = evaluateComparison(value, isOutside ? '<' : '>=', expression.low, lookup)
      if (low === isOutside) return low
      const high = evaluateComparison(value, isOutside ? '>' : '<=', expression.high, lookup)
      return high === isOutside || low !== null ? high : null
    }
    case 'isNull':
      return evaluate(expression.of, lookup) === null
    case 'in': {
      const value = evaluate(expression.of, lookup)
      return typeof value === 'string' ? expression.values.has(value) !== expression.negated : null
    }
    case 'text':
      break
  }
  return evaluateStringPredicate(expression, lookup)
}

/** Short-circuits: AND stops at the first false operand, OR at the first true one. */
function evaluateLogical(parts: readonly Expression[], decisive: boolean, lookup: Lookup): boolean | null {
  let isKnown = true
  for (const part of parts) {
    const value = evaluate(part, lookup)
    if (value === decisive) return decisive
    if (value === null) isKnown = false
  }
  return isKnown ? !decisive : null
}

function evaluateComparison(a: Value, operator: Comparison, right: Expression, lookup: Lookup): boolean | null {
  if (operator !== '=' && a === null) return null
  const b = evaluate(right, lookup)
  if (a === null) return b === null ? true : null
  // Comparing a value with an absent property is false for `=` and unknown for ordering operators.
  if (b === null) return operator === '=' ? false : null
  if (operator === '=') return typeof a === 'string' && typeof b === 'string' ? a === b : compare(a, b) === 0
  const sign = compareOrder(a, b)
  if (operator === '<') return sign < 0
  if (operator === '<=') return sign <= 0
  return operator === '>' ? sign > 0 : sign >= 0
}

/** Never unknown: for an absent property, both CONTAINS and NOT CONTAINS are false. */
function evaluateStringPredicate(
  { test, of, search, negated: isNegated }: Extract<Expression, { kind: 'text' }>,
  lookup: Lookup,
): boolean {
  if (search === '') return false
  const value = evaluate(of, lookup)
  if (typeof value !== 'string') return false
  const known = test === 'CONTAINS' ? lookup.contains?.(value, search) : undefined
  return (known ?? stringPredicates[test](value, search)) !== isNegated
}

const stringPredicates = {
  CONTAINS: (value: string, search: string): boolean => value.includes(search),
  STARTSWITH: (value: string, search: string): boolean => value.startsWith(search),
  ENDSWITH: (value: string, search: string): boolean => value.endsWith(search),
} as const
