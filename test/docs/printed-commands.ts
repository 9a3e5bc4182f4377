/** Finds the `raftmq` commands in the strings of a source file, and in the text of a deployment file. */
import { type Expression, type Node, parseSync, Visitor } from 'oxc-parser'

/** Stands for `${source}` in a text. */
const slot = (source: string): string => `‹${Buffer.from(source).toString('hex')}›`
const SLOT = /‹([\da-f]*)›/g

/**
 * A command starts at `raftmq` and a word, and ends at a closing quotation mark or at punctuation. Prose that follows
 * without either is taken for arguments, as it would be by somebody who copies the line.
 */
const COMMAND = /(?<![\w./@:=-])raftmq(?: (?:'[^'\n]*'|(?:[^\s"'`“”(),;:.，。]|[.:,](?=[\w‹/]))+))+/g

export interface PrintedCommand {
  /** With `${source}` for each value that is inserted. */
  readonly text: string
  /** The source text of those values. */
  readonly values: readonly string[]
  /** As in the documentation, a command in backticks is only named, unless it follows "run". */
  readonly isMention: boolean
  /** The command line, given the text of each value. */
  readonly fill: (valueOf: (source: string) => string) => string
}

function commandsInText(text: string): PrintedCommand[] {
  return Array.from(text.matchAll(COMMAND), ({ 0: found, index }) => {
    const values: string[] = []
    const fill: PrintedCommand['fill'] = (valueOf) =>
      found.replaceAll(SLOT, (_, hex: string) => valueOf(Buffer.from(hex, 'hex').toString()))
    const isMention = /(?<!\b[Rr]un )`$/.test(text.slice(0, index))
    return { isMention, text: fill((source) => (values.push(source), `\${${source}}`)), values, fill }
  })
}

/** Strings, templates, their concatenations, and arrays of words that start with `raftmq`. */
function textsOf(path: string, source: string): string[] {
  const texts: string[] = []
  const joined = new Set<Node>()
  const slotOf = ({ start, end }: Node): string => slot(source.slice(start, end))
  function textOf(node: Node): string {
    if (node.type === 'BinaryExpression' && node.operator === '+') {
      joined.add(node)
      return textOf(node.left) + textOf(node.right)
    }
    if (node.type === 'Literal' && typeof node.value === 'string') {
      joined.add(node)
      return node.value
    }
    if (node.type !== 'TemplateLiteral') return slotOf(node)
    joined.add(node)
    const slots = node.expressions.map(slotOf)
    return node.quasis.map(({ value }, at) => `${value.cooked}${slots[at] ?? ''}`).join('')
  }
  const add = (node: Expression): void => void (joined.has(node) || texts.push(textOf(node)))
  new Visitor({
    BinaryExpression: add,
    Literal: add,
    TemplateLiteral: add,
    JSXText: ({ value }) => void texts.push(value),
    ArrayExpression({ elements }) {
      const [first] = elements
      if (first?.type === 'Literal' && first.value === 'raftmq') {
        texts.push(elements.flatMap((word) => (word === null ? [] : textOf(word))).join(' '))
      }
    },
  }).visit(parseSync(path, source).program)
  return texts
}

export function printedCommands(path: string, source: string): PrintedCommand[] {
  if (!/raftmq[ ']/.test(source)) return []
  if (/\.tsx?$/.test(path)) {
    // The console's texts have their own placeholders.
    const texts = textsOf(path, source).map((text) => text.replaceAll(/\{(\w+)\}/g, (_, name: string) => slot(name)))
    return texts.flatMap(commandsInText)
  }
  const text = source
    .replaceAll(/^\s*#.*/gm, '')
    .replaceAll(/\{\{ (.*?) \}\}|%[is]/g, (all, inner: string | undefined) => slot(inner ?? all))
    .replaceAll('\\"', '"')
  return commandsInText(text)
}
