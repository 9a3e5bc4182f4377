/**
 * Makes property tests reproducible: the same commit gets the same inputs. `PROPERTY_SEED` selects another seed, and
 * `PROPERTY_SEED=random`, which the nightly run sets, a new one for each test.
 */
import * as fc from 'fast-check'

const { PROPERTY_SEED = '1' } = process.env
if (!/^(?:random|-?\d+)$/.test(PROPERTY_SEED)) {
  throw new Error(`PROPERTY_SEED must be an integer or "random", not "${PROPERTY_SEED}"`)
}
if (PROPERTY_SEED !== 'random') fc.configureGlobal({ seed: Number(PROPERTY_SEED) })
