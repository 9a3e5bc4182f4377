/**
 * Parses an SQL92 filter (RocketMQ SelectorParser.jj). Precedence, lowest first: OR; AND; `=`, `<>`, IS; ordering,
 * BETWEEN, IN and string predicates; NOT and unary signs. `NOT a = 1` therefore means `(NOT a) = 1`, as in RocketMQ.
 *
 * Like RocketMQ's parser, it ignores tokens after a complete expression, so `a = 1)` is a valid filter.
 */
import { isBoolean, type Expression, type StringPredicate } from './expression.ts'
import { quote, syntaxError, tokenize, type Token, type TokenKind } from './lexer.ts'
import { compare, parseDouble, integerLiteral, type Value } from './value.ts'

/** In characters. */
export const EXPRESSION_LENGTH_MAX = 16_384
/** Limits nested parentheses, unary operators and chained comparisons. */
export const EXPRESSION_DEPTH_MAX = 128
/** Each CONTAINS reads a whole value, and a message is examined without a pause. */
const SEARCHES_MAX = 64
/** V8 searches for a longer string in quadratic time. */
const SEARCH_LENGTH_MAX = 250

export interface ParsedFilter {
  readonly root: Expression
  /** Names of the referenced properties, indexed by `slot`. */
  readonly names: readonly string[]
  /** The right operand of each CONTAINS. */
  readonly searches: readonly string[]
  /** The number of operators other than AND and OR. */
  readonly operators: number
}

/** Throws FILTER_SYNTAX with line and column. `isStrict` also rejects tokens after the expression. */
export function parseFilter(text: string, isStrict = false): ParsedFilter {
  if (text.length > EXPRESSION_LENGTH_MAX) {
    throw syntaxError(text, EXPRESSION_LENGTH_MAX, `longer than ${EXPRESSION_LENGTH_MAX} characters`)
  }
  return new Parser(text).parse(isStrict)
}

class Parser {
  readonly #text: string
  readonly #tokens: readonly Token[]
  readonly #slots = new Map<string, number>()
  readonly #searches: string[] = []
  #operators = 0
  #next = 0
  #depth = 0

  constructor(text: string) {
    this.#text = text
    this.#tokens = tokenize(text)
  }

  parse(isStrict: boolean): ParsedFilter {
    const start = this.#token
    const root = this.#asBoolean(this.#or(), start)
    if (isStrict) this.#expect('end', 'an operator or the end of the expression')
    return { root, names: [...this.#slots.keys()], searches: this.#searches, operators: this.#operators }
  }

  get #token(): Token {
    return this.#tokens[this.#next] ?? { kind: 'end', text: '', at: this.#text.length }
  }

  #or(): Expression {
    return this.#logical('or', 'OR', () => this.#logical('and', 'AND', () => this.#equality()))
  }

  #logical(kind: 'and' | 'or', word: 'AND' | 'OR', part: () => Expression): Expression {
    const start = this.#token
    const first = part()
    if (this.#token.kind !== word) return first
    const parts = [this.#asBoolean(first, start)]
    while (this.#accept(word)) {
      const at = this.#token
      parts.push(this.#asBoolean(part(), at))
    }
    return { kind, parts }
  }

  #equality(): Expression {
    let leftToken = this.#token
    let left = this.#relational()
    for (let chainLength = 0; ; chainLength++) {
      const token = this.#token
      if (chainLength > EXPRESSION_DEPTH_MAX) throw this.#tooDeep(token)
      if (this.#accept('=')) left = this.#equal(left, leftToken)
      else if (this.#accept('<>')) left = { kind: 'not', of: this.#equal(left, leftToken) }
      else if (this.#accept('IS')) {
        const isNegated = this.#accept('NOT')
        this.#expect('NULL', isNegated ? 'NULL' : 'NULL or NOT NULL')
        left = isNegated ? { kind: 'not', of: { kind: 'isNull', of: left } } : { kind: 'isNull', of: left }
      } else return left
      this.#operators++
      leftToken = token
    }
  }

  /** RocketMQ checkEqualOperand, checkEqualOperandCompatability. */
  #equal(left: Expression, leftToken: Token): Expression {
    if (isNull(left)) throw this.#error(leftToken, 'NULL cannot be compared: use IS NULL')
    const token = this.#token
    const right = this.#relational()
    if (isNull(right)) throw this.#error(token, 'NULL cannot be compared: use IS NULL')
    if (left.kind === 'constant' && right.kind === 'constant' && isBoolean(left) && !isBoolean(right)) {
      throw this.#error(token, 'a boolean cannot be compared with a non-boolean constant')
    }
    return { kind: 'compare', operator: '=', left, right }
  }

  #relational(): Expression {
    let leftToken = this.#token
    let left = this.#unary()
    for (let chainLength = 0; ; chainLength++) {
      const token = this.#token
      if (chainLength > EXPRESSION_DEPTH_MAX) throw this.#tooDeep(token)
      const extended = this.#relationalSuffix(left, leftToken)
      if (extended === undefined) return left
      this.#operators++
      left = extended
      leftToken = token
    }
  }

  /** Parses one relational operator and its right operand. Returns undefined if no such operator follows. */
  #relationalSuffix(left: Expression, leftToken: Token): Expression | undefined {
    const { kind } = this.#token
    if (kind === '>' || kind === '>=' || kind === '<' || kind === '<=') {
      this.#next++
      return { kind: 'compare', operator: kind, left: this.#orderable(left, leftToken), right: this.#operand() }
    }
    const isNegated = kind === 'NOT'
    const word = isNegated ? this.#tokens[this.#next + 1]?.kind : kind
    if (word !== 'IN' && word !== 'BETWEEN' && !isStringPredicate(word)) return undefined
    this.#next += isNegated ? 2 : 1
    if (word === 'IN') return this.#in(left, leftToken, isNegated)
    if (word === 'BETWEEN') return this.#between(this.#orderable(left, leftToken), isNegated)
    const token = this.#expect('string', 'a string')
    if (word === 'CONTAINS' && token.text.length > SEARCH_LENGTH_MAX) {
      throw this.#error(token, `CONTAINS takes at most ${SEARCH_LENGTH_MAX} characters`)
    }
    if (word === 'CONTAINS' && this.#searches.push(token.text) > SEARCHES_MAX) {
      throw this.#error(token, `CONTAINS may be used at most ${SEARCHES_MAX} times`)
    }
    return { kind: 'text', test: word, of: left, search: token.text, negated: isNegated }
  }

  #between(value: Expression, isNegated: boolean): Expression {
    const lowToken = this.#token
    const low = this.#operand()
    this.#expect('AND', 'AND')
    const high = this.#operand()
    if (!isNegated && low.kind === 'constant' && high.kind === 'constant' && isBelow(high.value, low.value)) {
      throw this.#error(lowToken, 'BETWEEN requires the lower bound first')
    }
    return { kind: 'between', of: value, low, high, negated: isNegated }
  }

  #in(left: Expression, leftToken: Token, isNegated: boolean): Expression {
    if (left.kind !== 'property') throw this.#error(leftToken, 'IN requires a property name on its left')
    this.#expect('(', '(')
    const values = new Set<string>()
    do values.add(this.#expect('string', 'a string').text)
    while (this.#accept(','))
    this.#expect(')', ', or )')
    return { kind: 'in', of: left, values, negated: isNegated }
  }

  #operand(): Expression {
    const token = this.#token
    return this.#orderable(this.#unary(), token)
  }

  /** RocketMQ checkLessThanOperand. */
  #orderable(expression: Expression, token: Token): Expression {
    const isNumber = expression.kind === 'constant' && typeof expression.value === 'object' && expression.value !== null
    if (isNumber || (expression.kind !== 'constant' && !isBoolean(expression))) return expression
    throw this.#error(token, 'only numbers and properties can be ordered')
  }

  #unary(): Expression {
    const token = this.#token
    const sign = token.kind
    if (sign !== '+' && sign !== '-' && sign !== 'NOT') return this.#primary()
    this.#next++
    this.#operators++
    const of = this.#nested(token, () => this.#unary())
    if (sign === '+') return of
    return sign === '-' ? { kind: 'negate', of } : { kind: 'not', of: this.#asBoolean(of, token) }
  }

  #primary(): Expression {
    const token = this.#token
    const literal = this.#literal(token)
    if (literal === undefined && token.kind !== 'name' && token.kind !== '(') {
      throw this.#unexpected('a value, a property, NOT or (')
    }
    this.#next++
    if (literal !== undefined) return { kind: 'constant', value: literal }
    if (token.kind === 'name') return { kind: 'property', slot: this.#slotOf(token.text), name: token.text }
    const inner = this.#nested(token, () => this.#or())
    this.#expect(')', ')')
    return inner
  }

  #literal(token: Token): Value | undefined {
    const { kind, text } = token
    if (kind === 'string') return text
    if (kind === 'TRUE' || kind === 'FALSE') return kind === 'TRUE'
    if (kind === 'NULL') return null
    if (kind === 'decimal') {
      const value = integerLiteral(text)
      if (value === undefined) throw this.#error(token, `${quote(text)} does not fit into 64 bits`)
      return value
    }
    if (kind !== 'floating') return undefined
    const value = parseDouble(text) ?? 0
    // RocketMQ also rejects zero, as "less than Double.MIN_VALUE".
    if (value < Number.MIN_VALUE) throw this.#error(token, `${quote(text)} is less than 4.9E-324`)
    if (value > Number.MAX_VALUE) throw this.#error(token, `${quote(text)} is greater than 1.8E308`)
    return { type: 'double', value }
  }

  #slotOf(name: string): number {
    return this.#slots.getOrInsertComputed(name, () => this.#slots.size)
  }

  /** RocketMQ asBooleanExpression. */
  #asBoolean(expression: Expression, token: Token): Expression {
    if (isBoolean(expression)) return expression
    if (expression.kind !== 'property') throw this.#error(token, 'expected a boolean expression')
    this.#operators++
    return { kind: 'cast', of: expression }
  }

  #nested(token: Token, parse: () => Expression): Expression {
    if (++this.#depth > EXPRESSION_DEPTH_MAX) throw this.#tooDeep(token)
    const inner = parse()
    this.#depth--
    return inner
  }

  #accept(kind: TokenKind): boolean {
    if (this.#token.kind !== kind) return false
    this.#next++
    return true
  }

  #expect(kind: TokenKind, expected: string): Token {
    const token = this.#token
    if (token.kind !== kind) throw this.#unexpected(expected)
    this.#next++
    return token
  }

  #unexpected(expected: string): Error {
    const token = this.#token
    const found = token.kind === 'end' ? 'the end of the expression' : quote(token.text)
    return this.#error(token, `expected ${expected}, found ${found}`)
  }

  #tooDeep(token: Token): Error {
    return this.#error(token, `nested more than ${EXPRESSION_DEPTH_MAX} deep`)
  }

  #error(token: Token, detail: string): Error {
    return syntaxError(this.#text, token.at, detail)
  }
}

function isNull(expression: Expression): boolean {
  return expression.kind === 'constant' && expression.value === null
}

function isStringPredicate(kind: TokenKind | undefined): kind is StringPredicate {
  return kind === 'CONTAINS' || kind === 'STARTSWITH' || kind === 'ENDSWITH'
}

function isBelow(left: Value, right: Value): boolean {
  return left !== null && right !== null && compare(left, right) < 0
}
