/** `reconsumeTimes` is stored as a signed 32-bit integer. */

const TIMES_MAX = 2_147_483_647

/** Increments with saturation, so that a forged count cannot overflow to a negative one. */
export function incrementReconsumeTimes(reconsumeTimes: number): number {
  return Math.min(reconsumeTimes + 1, TIMES_MAX)
}
