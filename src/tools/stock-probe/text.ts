/** States what the stock probe found, without passing off a short fault as a short outage. */
import { formatNumber } from '../report/text.ts'
import type { StockGaps, StockReport } from './probe.ts'
import { ROUTE_REFRESH_MS } from './stock-instance.ts'

const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
const REFRESH = `${ROUTE_REFRESH_MS / 1_000} s`

/** The send gap and the delivery gap of a round, for example `0.3 s / 1.1 s`. */
export function stockCell(gaps: StockGaps | null | undefined): string {
  if (gaps === null || gaps === undefined) return '–'
  const both = `${gaps.isLowerBound ? '≥ ' : ''}${seconds(gaps.sendGapMs)} / ${seconds(gaps.deliveryGapMs)}`
  return gaps.needsRouteRefresh && gaps.isLowerBound && gaps.sendGapMs < ROUTE_REFRESH_MS
    ? `${both}, up to ${REFRESH}`
    : both
}

export function stockText({ periods, error }: StockReport): string {
  const measured = periods.filter((gaps) => gaps !== null)
  const name = 'Stock Java client (emulated)'
  if (measured.length === 0) {
    return `${name}: not measured${error === null ? '' : `, because it did not send and receive: ${error}`}.`
  }
  const longest = (key: 'sendGapMs' | 'deliveryGapMs'): string =>
    seconds(Math.max(...measured.map((gaps) => gaps[key])))
  const failed = formatNumber(measured.reduce((sum, { failedSends }) => sum + failedSends, 0))
  const found = `longest gap ${longest('sendGapMs')} in sends and ${longest('deliveryGapMs')} in deliveries; failed sends: ${failed}.`
  if (measured.some(({ needsRouteRefresh }) => needsRouteRefresh)) {
    return (
      `${name}: out for up to ${REFRESH} after an election, until its next route refresh or the old leader's return. ` +
      `Give the group a stableAddress to avoid that. In this run: ${found}`
    )
  }
  const isCutShort = measured.some(({ isLowerBound }) => isLowerBound)
  return `${name}: ${found}${isCutShort ? ' It was still out when a fault or the load ended, so its gaps can be longer.' : ''}`
}
