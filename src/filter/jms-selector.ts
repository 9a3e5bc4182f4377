/**
 * JMS message selectors (Jakarta Messaging 3.1 §3.8.1). Unlike RocketMQ's SQL92 filters they have typed values,
 * arithmetic and LIKE, and NOT binds less tightly than a comparison.
 */
import {
  expirationMsOf,
  jmsMessageId,
  JmsProperty,
  priorityOf,
  propertyValue,
  typedProperties,
} from '../message/jms-properties.ts'
import { type Properties, PropertyName } from '../message/properties.ts'
import { quote, syntaxError } from './lexer.ts'

export interface SelectedMessage {
  readonly properties: Properties
  readonly bornTimestampMs: number
}

export type Selector = (message: SelectedMessage) => boolean

/** Null is "unknown". The property of a RocketMQ client has no type, and takes that of the other operand. */
type Value = null | boolean | string | number | bigint | { readonly untyped: string }
type Evaluate = (lookup: (name: string) => Value) => Value

interface Node {
  /** `any` for an identifier. */
  readonly type: 'boolean' | 'number' | 'string' | 'any'
  readonly evaluate: Evaluate
}

interface Token {
  /** A keyword, a sign, or one of `name`, `string`, `number` and `end`. */
  readonly kind: string
  readonly text: string
  readonly at: number
}

const LENGTH_MAX = 4_096
const DEPTH_MAX = 64
/** Of all LIKE patterns together. Matching takes time proportional to the pattern times the value. */
const PATTERNS_LENGTH_MAX = 256
const KEYWORD = /^(?:NOT|AND|OR|BETWEEN|LIKE|IN|IS|NULL|TRUE|FALSE|ESCAPE)$/i
const TOKEN =
  /(\s+)|('(?:''|[^'])*')|(0[xX][\da-fA-F]+[lL]?|(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?[lLfFdD]?)|([\p{L}_$][\p{L}\p{N}_$]*|"(?:""|[^"])+")|<>|>=|<=|[=<>(),+*/-]/uy

/** A blank selector matches every message. Throws `FILTER_SYNTAX`. */
export function compileSelector(text: string): Selector {
  if (text.length > LENGTH_MAX) throw syntaxError(text, LENGTH_MAX, `longer than ${LENGTH_MAX} characters`)
  if (text.trim() === '') return () => true
  const evaluate = new Parser(text).parse()
  return (message) => {
    let values: Map<string, Value> | undefined
    // A selector can name a header hundreds of times, and its text may be long.
    const headers = new Map<string, Value | undefined>()
    const lookup = (name: string): Value => {
      if (!headers.has(name)) headers.set(name, headerValue(name, message))
      return headers.get(name) ?? (values ??= applicationValues(message.properties)).get(name) ?? null
    }
    return truth(evaluate(lookup)) === true
  }
}

function headerValue(name: string, { properties, bornTimestampMs }: SelectedMessage): Value | undefined {
  switch (name) {
    case JmsProperty.deliveryMode:
      return properties.get(name) ?? 'PERSISTENT'
    case JmsProperty.priority:
      return BigInt(priorityOf(properties))
    case JmsProperty.expiration:
      return BigInt(expirationMsOf(properties))
    case JmsProperty.correlationId:
    case JmsProperty.groupId:
      return properties.get(name)
    case 'JMSMessageID':
      return jmsMessageId(properties)
    case 'JMSTimestamp':
      return BigInt(bornTimestampMs)
    case 'JMSType':
      return properties.get(PropertyName.TAGS)
    default:
      return undefined
  }
}

function applicationValues(properties: Properties): Map<string, Value> {
  return new Map(
    typedProperties(properties).map((property): [string, Value] => [
      property.name,
      property.type === undefined ? { untyped: property.text } : (propertyValue(property) ?? null),
    ]),
  )
}

function truth(value: Value): boolean | null {
  const text = typeof value === 'object' ? value?.untyped : undefined
  if (text === 'true' || text === 'false') return text === 'true'
  return typeof value === 'boolean' ? value : null
}

function numeric(value: Value): number | bigint | null {
  if (typeof value === 'number' || typeof value === 'bigint') return value
  if (typeof value !== 'object' || value === null || value.untyped.length > 32) return null
  if (/^-?\d{1,18}$/.test(value.untyped)) return BigInt(value.untyped)
  return /^-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?$/.test(value.untyped) ? Number(value.untyped) : null
}

function textual(value: Value): string | null {
  if (typeof value === 'string') return value
  return typeof value === 'object' && value !== null ? value.untyped : null
}

const not = (value: boolean | null): boolean | null => (value === null ? null : !value)

/** Any comparison between unlike types is false. */
function compare(operator: string, left: Value, right: Value): boolean | null {
  if (left === null || right === null) return null
  if (operator === '=' || operator === '<>') {
    for (const convert of [textual, truth]) {
      const a = convert(left)
      const b = convert(right)
      if (a !== null && b !== null) return (a === b) === (operator === '=')
    }
  }
  let a = numeric(left)
  let b = numeric(right)
  if (a === null || b === null) return false
  if (typeof a !== typeof b) {
    a = Number(a)
    b = Number(b)
  }
  if (operator === '=' || operator === '<>') return (a === b) === (operator === '=')
  if (operator === '<' || operator === '<=') return operator === '<' ? a < b : a <= b
  return operator === '>' ? a > b : a >= b
}

/** Java arithmetic: integers wrap around and their division truncates. */
function calculate(operator: string, left: Value, right: Value): Value {
  const a = numeric(left)
  const b = numeric(right)
  if (a === null || b === null) return null
  if (typeof a === 'bigint' && typeof b === 'bigint') {
    if (operator === '/') return b === 0n ? null : BigInt.asIntN(64, a / b)
    return BigInt.asIntN(64, operator === '*' ? a * b : a + (operator === '+' ? b : -b))
  }
  const x = Number(a)
  const y = Number(b)
  if (operator === '/') return x / y
  return operator === '*' ? x * y : x + (operator === '+' ? y : -y)
}

/** `decisive` is the value that ends the evaluation: true for OR, false for AND. */
function logical(decisive: boolean, parts: readonly Evaluate[]): Evaluate {
  return (lookup) => {
    let result: boolean | null = !decisive
    for (const part of parts) {
      const value = truth(part(lookup))
      if (value === decisive) return decisive
      if (value === null) result = null
    }
    return result
  }
}

const ANY_SEQUENCE = -1
const ANY_CHARACTER = -2

/** Matches a LIKE pattern, backtracking only to the latest `%`. A regular expression could backtrack exponentially. */
function isLike(text: string, pattern: readonly number[]): boolean {
  const widthAt = (at: number): number => ((text.codePointAt(at) ?? 0) > 0xffff ? 2 : 1)
  let at = 0
  let next = 0
  let retryAt = 0
  let retryNext = -1
  while (at < text.length) {
    const expected = pattern[next]
    if (expected === ANY_SEQUENCE) {
      retryAt = at
      retryNext = ++next
    } else if (expected === ANY_CHARACTER || expected === text.codePointAt(at)) {
      at += widthAt(at)
      next++
    } else if (retryNext < 0) return false
    else {
      retryAt += widthAt(retryAt)
      at = retryAt
      next = retryNext
    }
  }
  return pattern.slice(next).every((rest) => rest === ANY_SEQUENCE)
}

function tokenize(text: string): Token[] {
  const tokens: Token[] = []
  for (let at = 0; at < text.length; at = TOKEN.lastIndex) {
    TOKEN.lastIndex = at
    const match = TOKEN.exec(text)
    if (match === null) throw syntaxError(text, at, `unexpected ${quote(text.slice(at))}`)
    const [image, blank, string, number, name] = match
    if (string !== undefined) tokens.push({ kind: 'string', text: image.slice(1, -1).replaceAll("''", "'"), at })
    else if (number !== undefined) tokens.push({ kind: 'number', text: image, at })
    else if (image.startsWith('"')) tokens.push({ kind: 'name', text: image.slice(1, -1).replaceAll('""', '"'), at })
    else if (name !== undefined && !KEYWORD.test(name)) tokens.push({ kind: 'name', text: image, at })
    else if (blank === undefined) tokens.push({ kind: image.toUpperCase(), text: image, at })
  }
  return tokens
}

class Parser {
  readonly #text: string
  readonly #tokens: readonly Token[]
  #next = 0
  #depth = 0
  #patternsLength = 0

  constructor(text: string) {
    this.#text = text
    this.#tokens = tokenize(text)
  }

  parse(): Evaluate {
    const evaluate = this.#as('boolean', this.#or())
    this.#expect('end')
    return evaluate
  }

  get #token(): Token {
    return this.#tokens[this.#next] ?? { kind: 'end', text: '', at: this.#text.length }
  }

  #or(): Node {
    return this.#logical('OR', () => this.#logical('AND', () => this.#not()))
  }

  #logical(word: 'AND' | 'OR', part: () => Node): Node {
    const first = part()
    if (this.#token.kind !== word) return first
    const parts = [this.#as('boolean', first)]
    while (this.#accept(word) !== undefined) parts.push(this.#as('boolean', part()))
    return { type: 'boolean', evaluate: logical(word === 'OR', parts) }
  }

  #not(): Node {
    if (this.#accept('NOT') === undefined) return this.#predicate()
    const operand = this.#as(
      'boolean',
      this.#nested(() => this.#not()),
    )
    return { type: 'boolean', evaluate: (lookup) => not(truth(operand(lookup))) }
  }

  #predicate(): Node {
    const left = this.#sum()
    const evaluate = this.#suffix(left)
    return evaluate === undefined ? left : { type: 'boolean', evaluate }
  }

  #suffix(left: Node): Evaluate | undefined {
    const operator = this.#accept('=', '<>', '<', '<=', '>', '>=')
    if (operator !== undefined) return this.#comparison(operator, left, this.#sum())
    if (this.#accept('IS') !== undefined) {
      const isNegated = this.#accept('NOT') !== undefined
      this.#expect('NULL')
      return (lookup) => (left.evaluate(lookup) === null) !== isNegated
    }
    const isNegated = this.#accept('NOT') !== undefined
    const word = this.#accept('BETWEEN', 'IN', 'LIKE')
    if (word === undefined) {
      if (isNegated) throw this.#unexpected('BETWEEN, IN or LIKE')
      return undefined
    }
    if (word === 'BETWEEN') {
      const low = this.#comparison(isNegated ? '<' : '>=', left, this.#sum())
      this.#expect('AND')
      return logical(isNegated, [low, this.#comparison(isNegated ? '>' : '<=', left, this.#sum())])
    }
    const operand = this.#as('string', left)
    const matches = word === 'IN' ? this.#in() : this.#like()
    return (lookup) => {
      const value = operand(lookup)
      const text = textual(value)
      return value === null ? null : text !== null && matches(text) !== isNegated
    }
  }

  #comparison(operator: string, left: Node, right: Node): Evaluate {
    if (operator !== '=' && operator !== '<>') for (const node of [left, right]) this.#as('number', node)
    return (lookup) => compare(operator, left.evaluate(lookup), right.evaluate(lookup))
  }

  #in(): (text: string) => boolean {
    const values = new Set<string>()
    this.#expect('(')
    do values.add(this.#expect('string'))
    while (this.#accept(',') !== undefined)
    this.#expect(')')
    return (text) => values.has(text)
  }

  #like(): (text: string) => boolean {
    const source = this.#expect('string')
    this.#patternsLength += source.length + 1
    if (this.#patternsLength > PATTERNS_LENGTH_MAX) {
      throw this.#error(`the LIKE patterns exceed ${PATTERNS_LENGTH_MAX} characters`)
    }
    const escape = this.#accept('ESCAPE') === undefined ? undefined : this.#expect('string')
    if (escape !== undefined && escape.length !== 1) throw this.#error('ESCAPE requires one character')
    const pattern: number[] = []
    let isEscaped = false
    for (const character of source) {
      const wildcard = character === '%' ? ANY_SEQUENCE : character === '_' ? ANY_CHARACTER : undefined
      const startsEscape: boolean = !isEscaped && character === escape
      if (!startsEscape) pattern.push((isEscaped ? undefined : wildcard) ?? character.codePointAt(0) ?? 0)
      isEscaped = startsEscape
    }
    if (isEscaped) throw this.#error('the LIKE pattern ends with its escape character')
    return (text) => isLike(text, pattern)
  }

  #sum(): Node {
    return this.#arithmetic(['+', '-'], () => this.#arithmetic(['*', '/'], () => this.#unary()))
  }

  #arithmetic(operators: readonly string[], operand: () => Node): Node {
    const first = operand()
    const rest: (readonly [operator: string, Evaluate])[] = []
    for (let operator = this.#accept(...operators); operator !== undefined; operator = this.#accept(...operators)) {
      rest.push([operator, this.#as('number', operand())])
    }
    if (rest.length === 0) return first
    const start = this.#as('number', first)
    return {
      type: 'number',
      evaluate: (lookup) =>
        rest.reduce((value, [operator, next]) => calculate(operator, value, next(lookup)), start(lookup)),
    }
  }

  #unary(): Node {
    const sign = this.#accept('+', '-')
    if (sign === undefined) return this.#primary()
    const operand = this.#as(
      'number',
      this.#nested(() => this.#unary()),
    )
    return { type: 'number', evaluate: (lookup) => calculate(sign, 0n, operand(lookup)) }
  }

  #primary(): Node {
    const { text } = this.#token
    const kind = this.#accept('name', 'string', 'number', 'TRUE', 'FALSE', '(')
    if (kind === undefined) throw this.#unexpected('a value, an identifier or (')
    if (kind === 'name') return { type: 'any', evaluate: (lookup) => lookup(text) }
    if (kind === 'string') return { type: 'string', evaluate: () => text }
    if (kind === 'TRUE' || kind === 'FALSE') return { type: 'boolean', evaluate: () => kind === 'TRUE' }
    if (kind === 'number') {
      const value = this.#number(text)
      return { type: 'number', evaluate: () => value }
    }
    const inner = this.#nested(() => this.#or())
    this.#expect(')')
    return inner
  }

  /** Java's literal syntax. */
  #number(image: string): number | bigint {
    const digits = image.replace(/[lL]$/, '')
    if (/^(?:0[xX].*|\d+)$/.test(digits)) {
      const value = BigInt(/^0[0-7]+$/.test(digits) ? `0o${digits}` : digits)
      if (value <= 2n ** 63n) return value
    } else if (digits === image) {
      return /[fF]$/.test(image) ? Math.fround(Number.parseFloat(image)) : Number.parseFloat(image)
    }
    throw this.#error(`${quote(image)} is not a 64-bit integer`)
  }

  #as(type: Node['type'], node: Node): Evaluate {
    if (node.type === type || node.type === 'any') return node.evaluate
    throw this.#error(`expected a ${type} expression, found a ${node.type} expression`)
  }

  #nested(parse: () => Node): Node {
    if (++this.#depth > DEPTH_MAX) throw this.#error(`nested more than ${DEPTH_MAX} deep`)
    const node = parse()
    this.#depth--
    return node
  }

  #accept(...kinds: readonly string[]): string | undefined {
    const { kind } = this.#token
    if (!kinds.includes(kind)) return undefined
    this.#next++
    return kind
  }

  #expect(kind: string): string {
    const { text } = this.#token
    if (this.#accept(kind) === undefined) throw this.#unexpected(kind === 'end' ? 'the end of the selector' : kind)
    return text
  }

  #unexpected(expected: string): Error {
    const { kind, text } = this.#token
    return this.#error(`expected ${expected}, found ${kind === 'end' ? 'the end of the selector' : quote(text)}`)
  }

  #error(detail: string): Error {
    return syntaxError(this.#text, this.#token.at, detail)
  }
}
