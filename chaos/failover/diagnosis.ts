/** Checks that `raftmq status`, `raftmq doctor` and the metric behind the alert name the faulty node and the cause. */
import { appendFileSync, readFileSync } from 'node:fs'
import { get } from 'node:https'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { readStatus } from '../../src/client/admin/base/node-statuses.ts'
import { present } from '../../src/lib/assert.ts'
import { groupView } from '../../src/net/status/group-view.ts'
import type { Cell } from './cells.ts'
import type { Deployment } from './deployment.ts'
import { PORT } from './hosts.ts'

/** The default of Prometheus. */
const SCRAPE_TIMEOUT_MS = 10_000

const ENTRIES_IN_FLIGHT_MAX = 50

interface Blame {
  readonly member: string
  readonly cause: string
}

const blamesIn = (output: string): Blame[] =>
  Array.from(output.matchAll(/(\w+) is unfit \(([\w-]+)\)/g), ([, member = '', cause = '']) => ({ member, cause }))

/** The blames in the metrics of the nodes that respond. */
async function scrape({ nodes, access }: Deployment): Promise<Blame[]> {
  const { caFile } = present(access, 'a layout with TLS')
  const headers = { authorization: `Bearer ${readFileSync(join(dirname(caFile), 'metrics-token'), 'utf8').trim()}` }
  const options = { ca: readFileSync(caFile), headers, agent: false, signal: AbortSignal.timeout(SCRAPE_TIMEOUT_MS) }
  const pageOf = (name: string): Promise<string> =>
    new Promise((resolve, reject) => {
      get(`https://${name}:${PORT.metrics}/metrics`, options, (response) => resolve(text(response))).on('error', reject)
    })
  const pages = await Promise.all(nodes.map(({ name }) => pageOf(name).catch(() => '')))
  return Array.from(pages.join('\n').matchAll(/^raftmq_member_unfit\{(.*)\} 1$/gm), ([, labels = '']) => ({
    member: /\bmember="(.*?)"/.exec(labels)?.[1] ?? '',
    cause: /\bcause="(.*?)"/.exec(labels)?.[1] ?? '',
  }))
}

/**
 * Whether the leader gives the expected diagnosis. Until a restarted node has started, it is rightly called
 * unreachable.
 */
export async function isDiagnosedByLeader({ nodes, admin }: Deployment, { causes = [] }: Cell): Promise<boolean> {
  const statuses = await Promise.all(
    nodes.map(({ name }) => readStatus(admin, `${name}:${PORT.broker}`).catch(() => undefined)),
  )
  const { leader } = groupView(statuses.map((status) => ({ brokerId: undefined, status })))
  if (leader === undefined) return false
  const { unfitMembers } = leader.status
  if (causes.length > 0) return unfitMembers.some(({ cause }) => causes.includes(cause))
  const applied = statuses.map((status) => status?.appliedIndex ?? Number.NaN)
  return unfitMembers.length === 0 && Math.max(...applied) - Math.min(...applied) < ENTRIES_IN_FLIGHT_MAX
}

export async function checkDiagnosis(site: Deployment, { name, causes = [] }: Cell, logFile: string) {
  const [status, doctor, metrics] = await Promise.all([site.raftmq(['status']), site.raftmq(['doctor']), scrape(site)])
  appendFileSync(logFile, [`=== ${name}`, status.output, doctor.output, JSON.stringify(metrics), ''].join('\n'))
  const faulty = causes.length === 0 ? undefined : site.nodes[0].id
  const sources = { status: blamesIn(status.output), doctor: blamesIn(doctor.output), 'the metric': metrics }
  const problems = Object.entries(sources).flatMap(([source, blames]) => {
    const wrong = blames.find(({ member }) => member !== faulty)
    if (wrong !== undefined) return `${source} blames ${wrong.member} (${wrong.cause})`
    if (faulty === undefined || blames.some(({ cause }) => causes.includes(cause))) return []
    return `${source} gives ${blames[0]?.cause ?? 'no cause'}`
  })
  // Every rolling restart passes through these two causes, so they are only warnings.
  const isWarning = sources.status.some(({ cause }) => cause === 'unreachable' || cause === 'catching-up')
  if (!isWarning && status.hasFailed !== (faulty !== undefined)) {
    problems.push(`status ${status.hasFailed ? 'fails' : 'succeeds'}`)
  }
  return { problems, diagnosis: [...new Set(sources.status.map(({ cause }) => cause))].join(', ') || 'none' }
}
