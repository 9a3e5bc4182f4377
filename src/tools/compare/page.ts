/** Renders the comparison as a self-contained HTML page. */
import { drawFigure, page as pageOf, escape } from '../report/page.ts'
import { LOAD } from './plan.ts'
import { plotsOf } from './plots.ts'
import type { Comparison } from './results.ts'
import { summaries } from './summary.ts'
import { ALL_IS_WELL, lossRows, promiseRows, sourceText, speedRows, troubles, type Rows } from './tables.ts'

const STYLE = `
p.good { color: var(--good) }
ul.violations { color: var(--bad); font-weight: 600 }
td { white-space: nowrap }
`

export function page(comparison: Comparison): string {
  const all = summaries(comparison)
  const { parameters } = comparison
  const found = troubles(all)
  return pageOf({
    title: 'RaftMQ: flush and replication modes compared',
    style: STYLE,
    body: `<p class="where">${code(sourceText(comparison))}. Medians, with minimum and maximum in parentheses.</p>
${found.length === 0 ? `<p class="good">${ALL_IS_WELL}</p>` : `<ul class="violations">${found.map((line) => `<li>${escape(line)}</li>`).join('')}</ul>`}
${table(speedRows(all, parameters))}
<div class="plots">${plotsOf(all, parameters).map(drawFigure).join('')}</div>
<h2>Durability guarantees</h2>
${table(promiseRows(all))}
<h2>Measured data loss</h2>
${table(lossRows(all))}
<h2>Method</h2>
<ul>${methodLines(comparison)
      .map((line) => `<li>${escape(line)}</li>`)
      .join('')}</ul>`,
  })
}

function methodLines({ parameters, results }: Comparison): readonly string[] {
  const { ratePerSecond, kills, rounds, seconds } = parameters
  const isCounted = results.every((result) => result.kind !== 'speed' || result.bytesFrom === 'system')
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
    `Bytes written: the total of all nodes, ${isCounted ? 'from the I/O counters of their processes' : 'from log growth, because process I/O counters are unavailable'}.`,
  ]
}

function table([head, ...body]: Rows): string {
  const heads = head.map((cell) => `<th>${escape(cell)}</th>`).join('')
  const rows = body.map((row) => `<tr>${row.map((cell) => `<td>${escape(cell)}</td>`).join('')}</tr>`)
  return `<div class="wide"><table><thead><tr>${heads}</tr></thead><tbody>${rows.join('\n')}</tbody></table></div>`
}

/** Escapes text and renders backtick spans as `<code>`. */
const code = (text: string): string => escape(text).replaceAll(/`([^`]*)`/g, '<code>$1</code>')
