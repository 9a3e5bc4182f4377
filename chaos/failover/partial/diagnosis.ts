/** Checks that `raftmq status`, `raftmq doctor` and the metric behind the alert name the faulty node and the cause. */
import { appendFileSync, readFileSync } from 'node:fs'
import { get } from 'node:https'
import { text } from 'node:stream/consumers'
import { PORT } from '../deployment.ts'
import type { Cell } from './cells.ts'
import type { Site } from './site.ts'

interface Blame {
  readonly member: string
  readonly cause: string
}

const blamesIn = (output: string): Blame[] =>
  Array.from(output.matchAll(/(\w+) is unfit \(([\w-]+)\)/g), ([, member = '', cause = '']) => ({ member, cause }))

/** The blames in the metrics of the nodes that respond. */
async function scrape({ nodes, access }: Site): Promise<Blame[]> {
  const options = { ca: readFileSync(access.caFile), agent: false, signal: AbortSignal.timeout(3_000) }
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

export async function checkDiagnosis(site: Site, { name, causes }: Cell, logFile: string) {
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
  if (!isWarning && status.hasFailed !== (faulty !== undefined))
    problems.push(`status ${status.hasFailed ? 'fails' : 'succeeds'}`)
  return { problems, diagnosis: [...new Set(sources.status.map(({ cause }) => cause))].join(', ') || 'none' }
}
