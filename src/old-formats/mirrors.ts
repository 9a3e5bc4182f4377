/** What mirrors stored at feature levels 1 and 2. */
import { arrayOf, isCount, tupleOf } from '../lib/guards.ts'

/**
 * A promotion copied scheduled messages into this queue of the staging topic before the fence, and staged references to
 * them. One that was in progress at the upgrade is completed from those.
 */
export const EARLY_QUEUE_ID = 1
/** The `flag` of such a staged record. */
export const STAGED_REFERENCES = 3
/** Its body: ranges of the early queue. */
export const References = arrayOf(tupleOf<[from: number, to: number]>(isCount, isCount))

/**
 * The topics whose fence closed a retry topic at level 1: every suffix of its name. A fence on `c` thus also refused a
 * pop of `%RETRY%a_b_c` for the topic `b_c`, and replaying that pop must have the same result.
 */
export const fencingSuffixes = (retryTopic: string): string[] =>
  [...retryTopic.matchAll(/[_+]/g)].map(({ index }) => retryTopic.slice(index + 1))
