/** Renders the results of a run as a self-contained HTML page. */
import { renderFigure, page } from '../src/tools/report/page.ts'
import { escapeHtml, spreadText } from '../src/tools/report/text.ts'
import { environmentText, type Result } from './results.ts'

export function reportPage(results: readonly Result[]): string {
  const sections = results.filter(({ metrics }) => metrics.length > 0).map(section)
  const body = `<p class="where">Medians, with minimum and maximum in parentheses.</p>${sections.join('\n')}`
  return page({ title: 'RaftMQ benchmarks', style: '', body })
}

function section(result: Result): string {
  const { scenario, title, takenAt, metrics, notes, plots = [] } = result
  const rows = metrics.map(
    (metric) => `<tr><td>${escapeHtml(metric.name)}</td><td>${escapeHtml(spreadText(metric))}</td></tr>`,
  )
  return `<h2>${escapeHtml(scenario)}</h2>
<p>${escapeHtml(title)}</p>
<p class="where">${takenAt}; ${escapeHtml(environmentText(result))}</p>
<div class="plots">${plots.map(renderFigure).join('')}</div>
<div class="wide"><table>${rows.join('')}</table></div>
${notes.map((note) => `<p>${escapeHtml(note)}</p>`).join('')}`
}
