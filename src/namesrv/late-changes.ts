/** Refuses administrative changes that have waited in a paused name server, as a broker does (`net/arrivals.ts`). */
import type { Clock } from '../lib/clock.ts'
import { RequestCode, ResponseCode } from '../remoting/codes.ts'
import type { Reply, Route } from '../remoting/route.ts'

const CHANGES: ReadonlySet<number> = new Set([
  RequestCode.REGISTER_TOPIC_IN_NAMESRV,
  RequestCode.DELETE_TOPIC_IN_NAMESRV,
  RequestCode.WIPE_WRITE_PERM_OF_BROKER,
  RequestCode.ADD_WRITE_PERM_OF_BROKER,
  RequestCode.PUT_KV_CONFIG,
  RequestCode.DELETE_KV_CONFIG,
  RequestCode.UPDATE_NAMESRV_CONFIG,
])

const EXPIRED: Reply = {
  code: ResponseCode.SERVICE_NOT_AVAILABLE,
  remark: 'the request has waited while the name server was paused, so it was not executed; repeat it',
}

export function unlessLate(route: Route<unknown>, clock: Pick<Clock, 'monotonicMs'>): Route<unknown> {
  if (!CHANGES.has(route.code)) return route
  return {
    ...route,
    handle: (header, call) =>
      (call.arrival?.deadlineMs ?? Infinity) < clock.monotonicMs() ? EXPIRED : route.handle(header, call),
  }
}
