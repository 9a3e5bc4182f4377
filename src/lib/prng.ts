/** Injectable randomness. The simulator injects seeded generators, so that a seed reproduces a run exactly. */
import { randomFillSync } from 'node:crypto'

export interface Random {
  /** Uniform in [0, 1). */
  next(): number
  /** Uniform integer in [low, high]. */
  integer(low: number, high: number): number
}

const words = new Uint32Array(1_024)
let usedWords = words.length

function randomWord(): number {
  if (usedWords === words.length) {
    randomFillSync(words)
    usedWords = 0
  }
  return words[usedWords++] ?? 0
}

/** Cryptographically secure, because ids that must not be guessed are made from it. */
export const systemRandom: Random = fromUniform(() => ((randomWord() >>> 11) * 2 ** 32 + randomWord()) / 2 ** 53)

/** A seeded generator (mulberry32): equal seeds give equal sequences on every platform. */
export function seededRandom(seed: number): Random {
  let state = seed >>> 0
  return fromUniform(() => {
    state = (state + 0x6d2b79f5) >>> 0
    let t = state
    t = Math.imul(t ^ (t >>> 15), t | 1)
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61)
    return ((t ^ (t >>> 14)) >>> 0) / 4294967296
  })
}

function fromUniform(next: () => number): Random {
  return { next, integer: (low, high) => low + Math.floor(next() * (high - low + 1)) }
}
