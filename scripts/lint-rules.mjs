// An oxlint plugin that rejects code which works only on Linux, under an ASCII path or on an idle machine.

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

const PROC_PATH = String.raw`/^\x2fproc\x2f/`

export default {
  meta: { name: 'raftmq' },
  rules: {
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
    ),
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
