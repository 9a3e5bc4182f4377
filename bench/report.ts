/** Renders the results of a run as a self-contained HTML page. */
import { drawFigure, page, escape } from '../src/tools/report/page.ts'
import { spreadText } from '../src/tools/report/text.ts'
import { environmentText, type Result } from './results.ts'

export function reportPage(results: readonly Result[]): string {
  const sections = results.filter(({ metrics }) => metrics.length > 0).map(section)
  const body = `<p class="where">Medians, with minimum and maximum in parentheses.</p>${sections.join('\n')}`
  return page({ title: 'RaftMQ benchmarks', style: '', body })
}

function section(result: Result): string {
  const { scenario, title, takenAt, metrics, notes, plots = [] } = result
  const rows = metrics.map((metric) => `<tr><td>${escape(metric.name)}</td><td>${escape(spreadText(metric))}</td></tr>`)
  return `<h2>${escape(scenario)}</h2>
<p>${escape(title)}</p>
<p class="where">${takenAt}; ${escape(environmentText(result))}</p>
<div class="plots">${plots.map(drawFigure).join('')}</div>
<div class="wide"><table>${rows.join('')}</table></div>
${notes.map((note) => `<p>${escape(note)}</p>`).join('')}`
}
