/**
 * What a server makes of each key that a file of RocketMQ may have: those of its own table it honours, of the others it says
 * why it does not.
 */
import { assert } from './assert.ts'
import { nearestName, unknownKeyFault } from './known-keys.ts'
import type { OptionTable } from './options.ts'
import { placeOf, type Properties, type PropertyEntry } from './properties.ts'

export interface KeyKnowledge {
  readonly class: 'honoured' | 'withoutMeaning' | 'unsupported' | 'unknown'
  /** Why it is not honoured. */
  readonly why: string
  /** RocketMQ's default of an unsupported key, which says nothing. */
  readonly default?: string
}

export interface ServerKeysDeps {
  /** What the server is, for messages: `broker`. */
  readonly server: string
  readonly honoured: OptionTable
  /** Keys of RocketMQ that change nothing that anybody could see here, with white space between them. */
  readonly withoutMeaning: readonly (readonly [why: string, keys: string])[]
  /** Keys that would change what the server does, and do not: `key=the value that says nothing`. */
  readonly unsupported: readonly (readonly [why: string, defaults: string])[]
}

export class ServerKeys {
  readonly #deps: ServerKeysDeps
  readonly #others = new Map<string, KeyKnowledge>()

  constructor(deps: ServerKeysDeps) {
    this.#deps = deps
    for (const [why, keys] of deps.withoutMeaning) {
      for (const key of words(keys)) this.#add(key, { class: 'withoutMeaning', why })
    }
    for (const [why, defaults] of deps.unsupported) {
      for (const pair of words(defaults)) {
        const at = pair.indexOf('=')
        this.#add(pair.slice(0, at), { class: 'unsupported', why, default: pair.slice(at + 1) })
      }
    }
  }

  /** All keys of RocketMQ that are not honoured. */
  get others(): ReadonlyMap<string, KeyKnowledge> {
    return this.#others
  }

  of(key: string): KeyKnowledge {
    if (Object.hasOwn(this.#deps.honoured, key)) return { class: 'honoured', why: '' }
    return this.#others.get(key) ?? { class: 'unknown', why: `neither RocketMQ nor this ${this.#deps.server} has it` }
  }

  /** One line for every key of a file that changes nothing though it should. */
  warnings({ entries }: Properties): readonly string[] {
    return entries.flatMap((entry) => this.#warning(entry))
  }

  /** Why a key that is not honoured cannot be changed. */
  whyNot(key: string): string {
    const { class: kind, why } = this.of(key)
    if (kind !== 'unknown') return `${key} changes nothing here: ${why}`
    return unknownKeyFault(key, `a ${this.#deps.server}`, new Set(Object.keys(this.#deps.honoured)))
  }

  #add(key: string, knowledge: KeyKnowledge): void {
    assert(this.of(key).class === 'unknown', '% is of one class', key)
    this.#others.set(key, knowledge)
  }

  /** Where one that is honoured is nearer than all others: RocketMQ 4 wrote some of its keys otherwise (`mapedFile…`). */
  #hint(key: string): string {
    const { honoured } = this.#deps
    const meant = nearestName(key, [...Object.keys(honoured), ...this.#others.keys()])
    return meant !== undefined && Object.hasOwn(honoured, meant) ? `; did you mean ${meant}?` : ''
  }

  #warning(entry: PropertyEntry): readonly string[] {
    const { key, value } = entry
    const { class: kind, why, default: fallback = '' } = this.of(key)
    const at = `${placeOf(entry)}: ${key}`
    if (kind === 'unknown')
      return [`${at} is not a key of a ${this.#deps.server} and changes nothing${this.#hint(key)}`]
    const isSilent = value === '' || value.toLowerCase().replaceAll(' ', '') === fallback.toLowerCase()
    return kind !== 'unsupported' || isSilent ? [] : [`${at} is not supported and changes nothing: ${why}`]
  }
}

function words(text: string): readonly string[] {
  return text.split(/\s+/).filter((word) => word !== '')
}
