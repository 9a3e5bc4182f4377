// Bundles the server and the client packages from the TypeScript sources. Node.js takes longer to resolve and link
// hundreds of files than to run them (docs/internals/runtime.md).
import { chmodSync, readFileSync } from 'node:fs'
import { isAbsolute } from 'node:path'
import { clientPackages, PACKAGES } from './scripts/client-packages.mjs'

const inputOf = (entries) => Object.fromEntries(entries.map((entry) => [entry, `src/${entry}.ts`]))

const minimum = /\d[\d.]*/.exec(JSON.parse(readFileSync('package.json', 'utf8')).engines.node)[0]
const [major, minor] = minimum.split('.')
/** What `bin/node-version.cjs` says for a command, for a program that imports a package. Any chunk may run first. */
const intro =
  `if (process.versions.node.split('.', 2).reduce((a, b) => a * 1000 + Number(b)) < ${major * 1000 + Number(minor)}) ` +
  `throw new Error(\`RaftMQ needs Node.js ${minimum} or later, but this is \${process.versions.node}.\`);`

/** Loading the whole of zod would slow down every process start. The other is Rolldown's helper for `using`. */
const BUNDLED = /^(zod\/mini$|@oxc-project\/runtime\/)/

const common = {
  platform: 'node',
  // An older Node.js must be able to parse the code, or it would never reach `intro`. For the same reason, the sources
  // import no new function of Node.js by name.
  transform: { target: 'es2024' },
  external: (id) => !id.startsWith('.') && !id.startsWith('src/') && !isAbsolute(id) && !BUNDLED.test(id),
  checks: { pluginTimings: false },
  onLog: (level, log, handle) => handle(level === 'warn' ? 'error' : level, log),
}

const serverFiles = {
  name: 'server-files',
  // Users need only these files of the SDK. See src/gateway/grpc/definitions.ts.
  generateBundle() {
    for (const name of ['definition', 'service']) {
      const fileName = `proto/apache/rocketmq/v2/${name}.proto`
      this.emitFile({
        type: 'asset',
        fileName,
        source: readFileSync(`node_modules/rocketmq-client-nodejs/${fileName}`),
      })
    }
  },
  writeBundle: () => chmodSync('dist/cli/main.js', 0o755),
}

const server = {
  ...common,
  // The modules that are imported or started by path. All others run from dist/chunks, which is their
  // `import.meta.url`.
  input: inputOf([
    'index',
    'client/index',
    'raft/index',
    'cli/main',
    'local-cluster/faults/fault-agent',
    'local-cluster/faults/thread-agent',
    'local-cluster/rocketmq/relay-thread',
    'lib/fixed-sizes',
  ]),
  plugins: [serverFiles],
  output: {
    dir: 'dist',
    intro,
    chunkFileNames: 'chunks/[name].js',
    // Each command uses other parts of these groups, which would otherwise become dozens of tiny chunks.
    // The exceptions load native addons, which most commands do not need.
    codeSplitting: {
      groups: [
        { name: 'lib', test: (id) => /src.(lib|domain).(?!bounded-msgpack)[\w-]+\.ts$/.test(id) },
        {
          name: 'process',
          test: (id) => /src.process.(notify-supervisor|open-files|stop-signal)\.ts$/.test(id),
        },
        { name: 'message', test: (id) => /src.message.(?!entry-frame|lost-entry)[\w-]+\.ts$/.test(id) },
        { name: 'contracts', test: (id) => /src.domain.contracts./.test(id) },
        { name: 'wire', test: (id) => /src.remoting.(headers|bodies)./.test(id) },
      ],
    },
    sourcemap: true,
    sourcemapExcludeSources: true,
    minify: false,
    minifyInternalExports: false,
  },
}

const clients = (format, fileNames) => ({
  ...common,
  input: inputOf(PACKAGES.map((name) => `${name}/index`)),
  // Its package is 2 MB of variants and source maps, of which the client needs one small file.
  external: (id) => common.external(id) && id !== 'lru-cache',
  // This keeps the server's parts of the shared modules, and their dependencies, out of the client.
  treeshake: { moduleSideEffects: false },
  plugins: [clientPackages],
  output: {
    format,
    dir: 'dist/packages',
    intro,
    entryFileNames: fileNames,
    chunkFileNames: fileNames,
    codeSplitting: {
      groups: [{ name: 'client/internal', test: (id) => !/src.(nestjs.[\w-]+|client.index)\.ts$/.test(id) }],
    },
    minify: false,
    minifyInternalExports: false,
    // Jest does not support `import()` by default.
    dynamicImportInCjs: false,
  },
})

export default [server, clients('es', '[name].js'), clients('cjs', '[name].cjs')]
