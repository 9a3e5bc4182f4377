/** Draws axes and shapes as static SVG. Shapes take data coordinates and inherit the page's text color. */
import type { Scale } from './scale.ts'
import type { Points } from './statistics.ts'
import { escapeHtml } from './text.ts'

type Point = Points[number]
/** SVG attributes. `title` becomes the shape's tooltip. */
type Attributes = Readonly<Record<string, string | number>>

export interface Layout {
  readonly title: string
  readonly width: number
  readonly height: number
  readonly fontSize: number
  /** The space around the plotting area, which holds the axes' text. */
  readonly margins: readonly [top: number, right: number, bottom: number, left: number]
  readonly x: Scale & { readonly label: string }
  readonly y: Scale & { readonly label: string }
}

/** A shaded range of x. `text` stands above it if there is room, and `title` is its tooltip. */
export interface Band {
  readonly from: number
  readonly to: number
  readonly text: string
  readonly title: string
}

const GRID = { stroke: 'currentColor', 'stroke-opacity': 0.12 }
/** Of the font size, on average. */
const CHARACTER_WIDTH = 0.58

export class Plot {
  readonly #layout: Layout
  readonly #shapes: string[] = []

  constructor(layout: Layout) {
    this.#layout = layout
    const { width, height, fontSize, margins, x, y } = layout
    const top = margins[0]
    const right = width - margins[1]
    const bottom = height - margins[2]
    const left = margins[3]
    for (const { value, text } of x.ticks) {
      if (x.hasGrid) this.#add('line', { x1: this.#x(value), x2: this.#x(value), y1: top, y2: bottom, ...GRID })
      this.#text(text, { x: this.#x(value), y: bottom + fontSize + 2 })
    }
    for (const { value, text } of y.ticks) {
      if (y.hasGrid) this.#add('line', { x1: left, x2: right, y1: this.#y(value), y2: this.#y(value), ...GRID })
      this.#text(text, { x: left - 8, y: this.#y(value), 'text-anchor': 'end' })
    }
    this.#text(x.label, { x: (left + right) / 2, y: height - fontSize })
    this.#text(y.label, { x: -(top + bottom) / 2, y: fontSize, transform: 'rotate(-90)' })
  }

  line(points: Points, attributes: Attributes): void {
    const path = points.map(([x, y]) => `${round(this.#x(x))},${round(this.#y(y))}`).join(' ')
    this.#add('polyline', { points: path, fill: 'none', 'stroke-width': 2, 'stroke-linejoin': 'round', ...attributes })
  }

  dot([x, y]: Point, attributes: Attributes): void {
    this.#add('circle', { cx: this.#x(x), cy: this.#y(y), r: 3, 'stroke-width': 2, ...attributes })
  }

  /** Draws the rectangle between two opposite corners. */
  rectangle(from: Point, to: Point, attributes: Attributes): void {
    const x1 = this.#x(from[0])
    const x2 = this.#x(to[0])
    const y1 = this.#y(from[1])
    const y2 = this.#y(to[1])
    const size = { width: Math.abs(x2 - x1), height: Math.abs(y2 - y1) }
    this.#add('rect', { x: Math.min(x1, x2), y: Math.min(y1, y2), ...size, ...attributes })
  }

  /** Centers `text` on a point, unless `text-anchor`, `dx` or `dy` moves it. */
  text([x, y]: Point, text: string, attributes: Attributes): void {
    this.#text(text, { x: this.#x(x), y: this.#y(y), ...attributes })
  }

  /** Draws a labeled, dashed line across the plotting area. */
  referenceLine(value: number, text: string, color: string): void {
    const { width, margins } = this.#layout
    const left = margins[3]
    const right = width - margins[1]
    const y = this.#y(value)
    this.#add('line', { x1: left, x2: right, y1: y, y2: y, stroke: color, 'stroke-dasharray': '5 4' })
    this.#text(text, { x: right, y: y - 7, 'text-anchor': 'end', fill: color })
  }

  /** Shades a range of x. Its `text` is left out if it would reach `next`, where the following band begins. */
  band({ from, to, text, title }: Band, next: number | undefined, color: string): void {
    const { width, height, fontSize, margins } = this.#layout
    const x = this.#x(from)
    const frame = { x, y: margins[0], height: height - margins[0] - margins[2], fill: color, title }
    this.#add('rect', { ...frame, width: this.#x(to) - x, 'fill-opacity': 0.1 })
    this.#add('rect', { ...frame, width: 1 })
    const room = (next === undefined ? width : this.#x(next)) - x
    if (text.length * fontSize * CHARACTER_WIDTH <= room) {
      this.#text(text, { x, y: margins[0] - fontSize, 'text-anchor': 'start', fill: color })
    }
  }

  /** Returns the `<svg>` element. */
  render(): string {
    const { title, width, height, fontSize } = this.#layout
    const frame = { role: 'img', 'aria-label': title, width, height, viewBox: `0 0 ${width} ${height}` }
    const font = { 'font-family': 'system-ui, sans-serif', 'font-size': fontSize, fill: 'currentColor' }
    const alignment = { 'text-anchor': 'middle', 'dominant-baseline': 'central' }
    return element('svg', { ...frame, ...font, ...alignment }, this.#shapes.join(''))
  }

  #x(value: number): number {
    const { width, margins, x } = this.#layout
    return margins[3] + x.fraction(value) * (width - margins[1] - margins[3])
  }

  #y(value: number): number {
    const { height, margins, y } = this.#layout
    return margins[0] + (1 - y.fraction(value)) * (height - margins[0] - margins[2])
  }

  #text(text: string, attributes: Attributes): void {
    if (text !== '') this.#shapes.push(element('text', attributes, escapeHtml(text)))
  }

  #add(name: string, { title, ...attributes }: Attributes): void {
    const tooltip = title === undefined ? '' : element('title', {}, escapeHtml(String(title)))
    this.#shapes.push(element(name, attributes, tooltip))
  }
}

const round = (pixels: number): number => Math.round(pixels * 100) / 100

function element(name: string, attributes: Attributes, content: string): string {
  const pairs = Object.entries(attributes).map(
    ([key, value]) => ` ${key}="${typeof value === 'number' ? round(value) : escapeHtml(value)}"`,
  )
  return `<${name}${pairs.join('')}>${content}</${name}>`
}
