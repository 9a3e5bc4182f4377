/** `TIER_OBJECTS=100000 npm test -- test/sim/tier-objects` runs this at the size of the nightly run. */
import { expect, test } from 'vitest'
import { type Cost, measureManyObjects } from '../../sim/tier/many-objects.ts'

/** Above 1,024, the trees have three levels. */
const OBJECTS = Number(process.env['TIER_OBJECTS'] ?? 1_500)
/** The checks that each node makes every few seconds, and the reads of one path through the trees. */
const FEW = 200

test(`a tier of ${OBJECTS} objects stays bounded and paced`, { timeout: 1_800_000 }, async () => {
  const costs = new Map<string, Cost>()
  await measureManyObjects(OBJECTS, (activity, cost) => costs.set(activity, cost))
  const catalogs = OBJECTS / 31
  const requestsMax = {
    'start-up': FEW,
    status: FEW,
    reads: 2 * FEW,
    lookup: FEW + 2 * catalogs,
    failover: FEW + 2 * catalogs,
    expiry: FEW + 1.2 * OBJECTS,
    verification: FEW + 5 * OBJECTS,
  }
  for (const [activity, max] of Object.entries(requestsMax)) {
    expect(costs.get(activity)?.requests, activity).toBeLessThan(max)
  }
  for (const [activity, { listedPerTurn }] of costs) expect(listedPerTurn, activity).toBeLessThan(1_000)
})
