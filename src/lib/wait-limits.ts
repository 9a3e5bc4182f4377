/**
 * How long a request may wait at each stage. Every limit is derived from the client's timeout, because a response is
 * useful until then and useless afterwards.
 */
import { assert } from './assert.ts'

/** The default send timeout of stock producers. Their timeouts for metadata changes are at least as long. */
export const CLIENT_TIMEOUT_MS = 3_000

const share = (fraction: number): number => Math.round(CLIENT_TIMEOUT_MS * fraction)

/** A gateway holds and repeats a call for this long, for example through an election. */
export const GATEWAY_HOLD_MS = share(14 / 15)
/** A broker responds after this long even if the outcome is unknown. The default of `proposalTimeoutMs`. */
export const RESPONSE_DEADLINE_MS = share(5 / 6)
/** A send may wait in the socket buffers of each node for this long. */
export const INPUT_WAIT_MAX_MS = share(4 / 15)
/** A write may wait for its quota for this long. */
export const QUOTA_DELAY_MAX_MS = share(1 / 3)
/** The leader holds a long poll that another node has forwarded for this long. */
export const FORWARDED_POLL_MAX_MS = share(1 / 2)
/** A timer that is later than this shows a pause of the process. A shorter pause makes no client time out. */
export const PROCESS_PAUSE_MS = CLIENT_TIMEOUT_MS - RESPONSE_DEADLINE_MS

assert(GATEWAY_HOLD_MS < CLIENT_TIMEOUT_MS, 'a client must get the response of its gateway')
assert(RESPONSE_DEADLINE_MS < GATEWAY_HOLD_MS, 'a gateway must get the response of the broker')
assert(
  2 * INPUT_WAIT_MAX_MS < RESPONSE_DEADLINE_MS,
  'a send that waited on a follower and the leader needs time in the log',
)
assert(FORWARDED_POLL_MAX_MS < RESPONSE_DEADLINE_MS, 'a follower must get the response to a forwarded poll')
