// An oxlint plugin that rejects code which works only on Linux, under an ASCII path or on an idle machine. It also has
// the rules of style that the formatter does not cover.

/** A rule from pairs of an ESLint selector and a message. */
const forbid = (...pairs) => ({
  create: (context) =>
    Object.fromEntries(pairs.map(([selector, message]) => [selector, (node) => context.report({ node, message })])),
})

/** Selects the uses of `names` from one of Node's `modules`, as an import or as a property. Both are patterns. */
const uses = (modules, names) =>
  [
    `ImportDeclaration[source.value=/^node:(${modules})/] > ImportSpecifier[imported.name=/^(${names})$/]`,
    `MemberExpression[object.name=/^(${modules})$/][property.name=/^(${names})$/]`,
    `MemberExpression[object.property.name='promises'][property.name=/^(${names})$/]`,
  ].join(', ')

/** Selects the calls of the `methods` of `systemClock`, a pattern. */
const systemCall = (methods) =>
  `CallExpression[callee.object.name='systemClock'][callee.property.name=/^(${methods})$/]`

const PROC_PATH = String.raw`/^\x2fproc\x2f/`

/** The `lineWidth` in biome.json. The formatter does not wrap comments. */
const LINE_WIDTH = 120
/** A line with a URL, an indented sample, a row of a table, or a directive. */
const UNWRAPPABLE = /:\/\/|^\s*(\*|\/\/) ( {4}|\|)|(oxlint|biome)-(disable|ignore)|@ts-/

const commentWidth = {
  create: (context) => ({
    Program() {
      const { lines } = context.sourceCode
      for (const { loc } of context.sourceCode.getAllComments()) {
        for (let line = loc.start.line; line <= loc.end.line; line++) {
          const text = lines[line - 1].slice(0, line === loc.end.line ? loc.end.column : undefined)
          if (text.length <= LINE_WIDTH || UNWRAPPABLE.test(text)) continue
          context.report({
            loc: { start: { line, column: LINE_WIDTH }, end: { line, column: text.length } },
            message: `This comment ends at column ${text.length}. Wrap it at ${LINE_WIDTH}.`,
          })
        }
      }
    },
  }),
}

/**
 * `[a, b] = [x, y]` as a declaration or an assignment, also with a cast. A list with a spread, such as `[...set]`, is
 * real destructuring.
 */
const oneVariable = {
  create: (context) => ({
    "VariableDeclarator[id.type='ArrayPattern'], AssignmentExpression[left.type='ArrayPattern']"(node) {
      const value = node.init ?? node.right
      const list = /^TS(As|Satisfies)Expression$/.test(value?.type) ? value.expression : value
      if (list?.type === 'ArrayExpression' && !list.elements.some((element) => element?.type === 'SpreadElement')) {
        context.report({ node, message: 'Declare or assign one variable at a time.' })
      }
    },
  }),
}

/** An assignment whose value is used, as in `slice(from, (from = at + 1))`. `??=` stays: it means "get or create". */
const assignmentAsStatement = {
  create: (context) => ({
    "AssignmentExpression[operator!='??=']"(node) {
      const { parent } = node
      if (parent.type === 'ExpressionStatement' || (parent.type === 'ForStatement' && parent.test !== node)) return
      context.report({ node, message: 'Assign in a statement of its own.' })
    },
  }),
}

/** The usual names of queue offsets. `from` and `end` are not among them, because they also name bytes. */
const QUEUE_OFFSET = /^(min|max|next|localMin|queueOffset|\w+QueueOffset)$/

const isMath = ({ type, callee }, name) =>
  type === 'CallExpression' && callee.object?.name === 'Math' && callee.property.name === name

function isQueueOffset(node) {
  if (node.type === 'ChainExpression') return isQueueOffset(node.expression)
  if (node.type === 'LogicalExpression') return isQueueOffset(node.left)
  if (isMath(node, 'min') || isMath(node, 'max')) return node.arguments.some(isQueueOffset)
  if (node.type === 'CallExpression') return isQueueOffset(node.callee)
  return QUEUE_OFFSET.test((node.property ?? node).name ?? '')
}

const isConstant = (node) => node.type === 'Literal' || /^[A-Z_]+$/.test(node.name ?? '')

/**
 * The difference of two queue offsets, which counts the gaps between them. It may still bound a read in `Math.min`, or
 * be compared with `GAP_STEP` to find a gap.
 */
const noOffsetDifference = {
  create: (context) => ({
    "BinaryExpression[operator='-']"(node) {
      const { left, right, parent } = node
      if (isConstant(right) || right.operator === '%' || !(isQueueOffset(left) || isQueueOffset(right))) return
      if (isMath(parent, 'min') || parent.right?.name === 'GAP_STEP') return
      context.report({
        node,
        message: 'Queue offsets have gaps. Use count or distance of store.queue(topic, queueId).',
      })
    },
  }),
}

export default {
  meta: { name: 'raftmq' },
  rules: {
    'assignment-as-statement': assignmentAsStatement,
    'comment-width': commentWidth,
    'no-offset-difference': noOffsetDifference,
    'one-variable': oneVariable,
    'portable-paths': forbid(
      [
        "MemberExpression[property.name='pathname'][object.callee.name='URL']",
        'The pathname of a file URL is percent-encoded, and starts with a slash on Windows. Use fileURLToPath.',
      ],
      [
        uses('fs', 'cpSync'),
        'On Windows, cpSync ends the process under a non-ASCII path (nodejs/node#54476). Use cp or testkit/copy-tree.ts.',
      ],
    ),
    'tolerate-stalls': forbid(
      [
        'ImportDeclaration[source.value=/src|testkit/] > ImportSpecifier[imported.name=/^(startCluster|raftmqUp)$/]',
        'Use test/support/cluster.ts, whose clusters tolerate stalls, or name the file *.timing.test.ts.',
      ],
      [
        "CallExpression[callee.object.name='vi'][callee.property.name=/^wait(For|Until)$/][arguments.length=1]",
        'This gives up after one second. Use until or untilPasses from test/support/until.ts.',
      ],
      [
        "CallExpression[callee.name=/^(test|describe)$/] > ObjectExpression > Property[key.name='retry']",
        'A flaky test is a bug. Fix it instead of retrying it.',
      ],
      [
        [
          `:matches(Property, MethodDefinition)[key.name=/^(after|every)$/] ${systemCall('after|every')}[arguments.0.type!='Identifier']`,
          `BinaryExpression[operator='*']:has(${systemCall('monotonicMs')})`,
          String.raw`:matches(Property, MethodDefinition)[key.name=/^(after|every)$/]:has(${systemCall('after|every')}) BinaryExpression[operator=/^[*\x2f]$/]`,
        ].join(', '),
        'A sped-up clock races with real work. Use ManualClock, or FrozenClock with real sockets.',
      ],
    ),
    'no-real-time': forbid([
      [
        'CallExpression[callee.name=/^set(Timeout|Interval)$/]',
        'ImportDeclaration[source.value=/^node:timers/] > :not(ImportSpecifier, Literal)',
        "NewExpression[callee.name='Date'][arguments.length=0]",
        "CallExpression[callee.property.name=/^(poll|waitFor|waitUntil)$/] > ObjectExpression > Property[key.name='timeout'][value.value<10000]",
        uses('timers|globalThis', 'setTimeout|setInterval|scheduler'),
        uses('Date|performance|process|AbortSignal', 'now|hrtime|cpuUsage|uptime|timeout'),
      ].join(', '),
      'Real time depends on the load of the machine. Use a manual clock or systemClock, or name the file *.timing.test.ts.',
    ]),
    'platform-module': forbid(
      [uses('process|os', 'platform'), 'Add the difference between platforms to src/lib/platform.ts.'],
      [uses('fs', 'rename|renameSync'), 'A rename can fail briefly on Windows. Use the one in src/lib/platform.ts.'],
      [
        `Literal[value=${PROC_PATH}], TemplateElement[value.raw=${PROC_PATH}]`,
        'Only Linux has /proc. Use readProcFile from src/lib/platform.ts.',
      ],
      [
        ":function:has(CallExpression > Literal[value='r']) CallExpression:matches([callee.name=/^fsync(Sync)?$/], [callee.property.name=/^(sync|fsync|fsyncSync)$/])",
        'Windows cannot sync a directory or a read-only descriptor. Use fsyncDirectory from src/lib/platform.ts.',
      ],
    ),
  },
}
