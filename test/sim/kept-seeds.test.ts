import { describe, expect, test } from 'vitest'
import { readKeptSeeds } from '../../sim/kept-seeds.ts'
import { scopes } from '../../sim/scopes.ts'

const kept = readKeptSeeds(new URL('../../sim/seeds.txt', import.meta.url))

describe('regression seeds', () => {
  test.each(kept)('$line', { timeout: 120_000 }, async ({ options: { world, seed = 0, without } }) => {
    const { scope, ...rest } = world
    expect((await scopes[scope]({ ...rest, seed, without })).violation).toBeUndefined()
  })
})
