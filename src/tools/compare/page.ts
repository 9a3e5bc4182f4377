/** Renders the comparison as a self-contained HTML page. */
import { renderFigure, page as pageOf, escapeHtml } from '../report/page.ts'
import { LOAD } from './plan.ts'
import { comparisonCharts } from './charts.ts'
import type { Comparison } from './results.ts'
import { summaries } from './summary.ts'
import {
  NO_VIOLATIONS,
  lossRows,
  guaranteeRows,
  provenanceText,
  speedRows,
  findViolations,
  type Rows,
} from './tables.ts'

const STYLE = `
p.good { color: var(--good) }
ul.violations { color: var(--bad); font-weight: 600 }
td { white-space: nowrap }
`

export function page(comparison: Comparison): string {
  const all = summaries(comparison)
  const { parameters } = comparison
  const violations = findViolations(all)
  return pageOf({
    title: 'RaftMQ: flush and replication modes compared',
    style: STYLE,
    body: `<p class="where">${code(provenanceText(comparison))}. Medians, with minimum and maximum in parentheses.</p>
${violations.length === 0 ? `<p class="good">${NO_VIOLATIONS}</p>` : `<ul class="violations">${violations.map((line) => `<li>${escapeHtml(line)}</li>`).join('')}</ul>`}
${table(speedRows(all, parameters))}
<div class="plots">${comparisonCharts(all, parameters).map(renderFigure).join('')}</div>
<h2>Durability guarantees</h2>
${table(guaranteeRows(all))}
<h2>Measured data loss</h2>
${table(lossRows(all))}
<h2>Method</h2>
<ul>${methodLines(comparison)
      .map((line) => `<li>${escapeHtml(line)}</li>`)
      .join('')}</ul>`,
  })
}

function methodLines({ parameters, results }: Comparison): readonly string[] {
  const { ratePerSecond, kills, rounds, seconds } = parameters
  const hasIoCounters = results.every((result) => result.kind !== 'speed' || result.bytesFrom === 'system')
  const rate = `${ratePerSecond.toLocaleString('en-US')} messages/s`
  return [
    `All nodes and the load generator run on this machine, each node in a separate process. Message bodies are ${LOAD.bodyBytes} bytes. ` +
      `Each setup is measured once per round, for ${rounds} ${rounds === 1 ? 'round' : 'rounds'}.`,
    `Throughput: ${LOAD.producers} producers with ${LOAD.inFlight.toLocaleString('en-US')} messages in flight each, for ${seconds} s.`,
    `Latency: ${rate} for ${seconds} s, measured from the scheduled send time to avoid coordinated omission.`,
    `Failover: the longest gap between acknowledgements after kill -9 of the leader at ${rate}, ${kills} times per round. ` +
      'A single node is restarted immediately.',
    'Lost (leader kill): acknowledged messages that a consumer does not find when it reads the whole topic afterwards.',
    'Lost (power loss): the same count after killing all nodes, which buffer unsynced writes in memory for this ' +
      'test. The simulation drops whole writes; it does not produce torn writes.',
    'Allowed loss: the window that the mode permits (maxUnflushedMs, maxUnreplicatedMs) and the number of messages acknowledged in that ' +
      'window. Reported: whether the broker reported the loss (raftmq status, raftmq lost).',
    `Bytes written: the total of all nodes, ${hasIoCounters ? 'from the I/O counters of their processes' : 'from log growth, because process I/O counters are unavailable'}.`,
  ]
}

function table([head, ...body]: Rows): string {
  const heads = head.map((cell) => `<th>${escapeHtml(cell)}</th>`).join('')
  const rows = body.map((row) => `<tr>${row.map((cell) => `<td>${escapeHtml(cell)}</td>`).join('')}</tr>`)
  return `<div class="wide"><table><thead><tr>${heads}</tr></thead><tbody>${rows.join('\n')}</tbody></table></div>`
}

/** Escapes text and renders backtick spans as `<code>`. */
const code = (text: string): string => escapeHtml(text).replaceAll(/`([^`]*)`/g, '<code>$1</code>')
