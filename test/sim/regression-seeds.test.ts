import { describe, expect, test } from 'vitest'
import { readRegressionSeeds } from '../../sim/regression-seeds.ts'
import { scopes } from '../../sim/scopes.ts'

const regressionSeeds = readRegressionSeeds(new URL('../../sim/seeds.txt', import.meta.url))

describe('regression seeds', () => {
  test.each(regressionSeeds)('$line', { timeout: 120_000 }, async ({ options: { settings, seed = 0, without } }) => {
    const { scope, ...rest } = settings
    expect((await scopes[scope]({ ...rest, seed, without })).violation).toBeUndefined()
  })
})
