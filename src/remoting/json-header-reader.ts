/**
 * Reads command headers in JSON form. Mostly one is like the one before it, but for a few values that are as long as they
 * were: then it is compared with that, its *model*, four bytes at a time, and only those are scanned (docs/internals/decisions/0026).
 *
 *   {"code":310,"extFields":{"a":"group","b":"Orders","e":"3","g":"1700000000127",…},"flag":0,…,"opaque":5113,…}
 *                                                          ^       ^^^^^^^^^^^^^                         ^^^^
 */
import { INT_MAX, readDigits } from './field-value.ts'
import { type JsonHead, type JsonPair, plainEnd, scanJsonHead, textEnd } from './json-header.ts'

const MODEL_BYTES_MAX = 1024
const ZERO = 0x30

export class JsonHeaderReader {
  /** The model's frame up to the end of its header; from `MODEL_BYTES_MAX` on that which is compared with it. */
  readonly #bytes = Buffer.alloc(2 * MODEL_BYTES_MAX)
  readonly #view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset)
  #model: JsonHead | undefined
  #start = 0
  #end = 0

  /** As `scanJsonHead`. Headers that are alike have the very same `pairs`, and say which of them are `changed`. */
  read(bytes: Buffer, start: number, end: number): JsonHead | undefined {
    const model = start === this.#start && end === this.#end ? this.#model : undefined
    return (model && this.#readLike(model, bytes)) ?? this.#readWhole(bytes, start, end)
  }

  #readWhole(bytes: Buffer, start: number, end: number): JsonHead | undefined {
    const head = scanJsonHead(bytes, start, end)
    if (head === undefined || end > MODEL_BYTES_MAX) return head
    bytes.copy(this.#bytes, 0, 0, end)
    this.#model = head
    this.#start = start
    this.#end = end
    return head
  }

  /** Undefined: it differs from the model in more than its opaque and values that keep their places. */
  #readLike(model: JsonHead, bytes: Buffer): JsonHead | undefined {
    const { code, language, version, flag, remark, opaqueStart, opaqueEnd, pairs } = model
    const opaque = readDigits(bytes, opaqueStart, opaqueEnd)
    if (opaque < 0 || opaque > INT_MAX || bytes[opaqueStart] === ZERO) return undefined
    for (let i = opaqueStart; i < opaqueEnd; i++) this.#bytes[i] = bytes[i] ?? 0
    bytes.copy(this.#bytes, MODEL_BYTES_MAX, 0, this.#end)
    let changed = 0
    let bit = 1
    let at = this.#nextDifference(this.#start)
    for (const pair of pairs) {
      if (at < pair.valueEnd) {
        if (at < pair.valueStart || !keepsItsPlace(pair, bytes)) return undefined
        changed |= bit
        at = this.#nextDifference(pair.valueEnd)
      }
      bit <<= 1
    }
    if (at < this.#end) return undefined
    return { code, language, version, opaque, flag, remark, opaqueStart, opaqueEnd, pairs, changed }
  }

  /** The header's end where there is none. */
  #nextDifference(from: number): number {
    const view = this.#view
    const end = this.#end
    let at = from
    while (at + 4 <= end && view.getInt32(at, true) === view.getInt32(MODEL_BYTES_MAX + at, true)) at += 4
    while (at < end && view.getInt8(at) === view.getInt8(MODEL_BYTES_MAX + at)) at++
    return at
  }
}

/** Whether `bytes` have a whole text just where the model has the pair's value, and a plain one if that is. */
function keepsItsPlace({ valueStart, valueEnd, isPlain }: JsonPair, bytes: Buffer): boolean {
  return (isPlain ? plainEnd(bytes, valueStart, valueEnd + 1) : textEnd(bytes, valueStart, valueEnd + 1)) === valueEnd
}
