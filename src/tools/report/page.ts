/** Renders self-contained HTML reports: one file with no scripts or external resources, in light and dark themes. */
import { type Chart, renderChart, seriesColor } from './chart.ts'
import { escapeHtml, type Rows } from './text.ts'

const STYLE = `
:root { color-scheme: light dark; --ink: #1c1c1c; --page: #fff; --soft: #666; --line: #ddd; --good: #00734f; --bad: #b3261e }
@media (prefers-color-scheme: dark) {
  :root { --ink: #e8e8e8; --page: #161616; --soft: #a0a0a0; --line: #3a3a3a; --good: #4cc79a; --bad: #ff8a80 }
}
body { margin: 0 auto; max-width: 1160px; padding: 1rem; font: 16px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--page) }
h1 { font-size: 1.6rem; margin: 0.5rem 0 }
h2 { font-size: 1.25rem; margin: 2.5rem 0 0.25rem; border-top: 1px solid var(--line); padding-top: 1rem }
a { color: inherit }
p.where { color: var(--soft); font-size: 0.85rem; margin: 0.25rem 0 }
.plots { display: grid; grid-template-columns: repeat(auto-fill, minmax(min(100%, 420px), 1fr)); gap: 1rem; margin: 1rem 0 }
figure { margin: 0; border: 1px solid var(--line); border-radius: 6px; padding: 0.6rem }
figcaption { font-weight: 600; font-size: 0.95rem }
.legend { display: flex; flex-wrap: wrap; gap: 0 0.9rem; font-size: 0.85rem; margin-bottom: 0.2rem }
.legend i { display: inline-block; width: 0.8em; height: 0.8em; border-radius: 2px; margin-right: 0.35em }
svg { width: 100%; height: auto; display: block }
.wide { overflow-x: auto }
table { border-collapse: collapse; font-size: 0.85rem; margin: 0.75rem 0; min-width: 100% }
th, td { text-align: left; padding: 0.25rem 0.6rem 0.25rem 0; border-bottom: 1px solid var(--line); vertical-align: top }
.yes { color: var(--good) } .no { color: var(--bad); font-weight: 700 }
`

export interface PageContent {
  readonly title: string
  /** Additional CSS. */
  readonly style: string
  /** The HTML after the title. The caller must escape untrusted text. */
  readonly body: string
}

export function page({ title, style, body }: PageContent): string {
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeHtml(title)}</title>
<style>${STYLE}${style}</style>
</head>
<body>
<h1>${escapeHtml(title)}</h1>
${body}
</body>
</html>
`
}

/** Renders a chart with its caption and legend. */
export function renderFigure(plot: Chart): string {
  const legend = plot.series.map(
    ({ name }, index) => `<span><i style="background:${seriesColor(index)}"></i>${escapeHtml(name)}</span>`,
  )
  const hasLegend = plot.series.length > 1 || plot.series.some(({ name }) => name !== '')
  return `<figure><figcaption>${escapeHtml(plot.title)}</figcaption>${hasLegend ? `<div class="legend">${legend.join('')}</div>` : ''}${renderChart(plot)}</figure>`
}

const renderCell = (text: string): string =>
  `<td${text.includes('VIOLATION') ? ' class="no"' : ''}>${escapeHtml(text)}</td>`

/** Renders a table. Cells that contain `VIOLATION` are highlighted. */
export function renderTable([head, ...body]: Rows): string {
  const heads = head.map((cell) => `<th>${escapeHtml(cell)}</th>`).join('')
  const rows = body.map((row) => `<tr>${row.map(renderCell).join('')}</tr>`)
  return `<div class="wide"><table><thead><tr>${heads}</tr></thead><tbody>${rows.join('\n')}</tbody></table></div>`
}
