/** Syntax tree of a filter. Constants keep their Java numeric type, which determines how they are compared. */
import type { Value } from './value.ts'

export type Comparison = '=' | '>' | '>=' | '<' | '<='
export type StringPredicate = 'CONTAINS' | 'STARTSWITH' | 'ENDSWITH'

export type Expression =
  | { readonly kind: 'constant'; readonly value: Value }
  /** `slot` is the index of the name in `ParsedFilter.names`. */
  | { readonly kind: 'property'; readonly slot: number; readonly name: string }
  /** A property used as a condition. Properties are strings, so it is false if set and unknown if absent. */
  | { readonly kind: 'cast'; readonly of: Expression }
  | { readonly kind: 'negate'; readonly of: Expression }
  | { readonly kind: 'not'; readonly of: Expression }
  | { readonly kind: 'and' | 'or'; readonly parts: readonly Expression[] }
  | {
      readonly kind: 'compare'
      readonly operator: Comparison
      readonly left: Expression
      readonly right: Expression
    }
  /** Not two comparisons, which would evaluate `of` twice and take exponential time if they are nested. */
  | {
      readonly kind: 'between'
      readonly of: Expression
      readonly low: Expression
      readonly high: Expression
      readonly negated: boolean
    }
  | { readonly kind: 'isNull'; readonly of: Expression }
  | { readonly kind: 'in'; readonly of: Expression; readonly values: ReadonlySet<string>; readonly negated: boolean }
  | {
      readonly kind: 'text'
      readonly test: StringPredicate
      readonly of: Expression
      readonly search: string
      readonly negated: boolean
    }

/** Whether the expression is valid as a condition (RocketMQ BooleanExpression). */
export function isBoolean(expression: Expression): boolean {
  if (expression.kind === 'constant') return expression.value === null || typeof expression.value === 'boolean'
  return expression.kind !== 'property' && expression.kind !== 'negate'
}
