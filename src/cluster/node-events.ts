/** What the person who started a cluster is told when the status of a node changes. */
import type { BrokerStatus } from '../server/running-broker.ts'

/** `isUp`: the cluster was ready before; who leads at first is said with all the rest. */
export function newsOf(before: BrokerStatus | undefined, now: BrokerStatus, isUp: boolean): string[] {
  const news: string[] = []
  if (now.isDiskFull && before?.isDiskFull !== true) news.push('takes no writes until there is room: its disk is full')
  if (!now.isDiskFull && before?.isDiskFull === true) news.push('takes writes again: its disk has room')
  if (isUp && leads(now) && !leads(before)) news.push(`leads (term ${now.term})`)
  return news
}

const leads = (status: BrokerStatus | undefined): boolean => status?.role === 'leader' && status.isReady
