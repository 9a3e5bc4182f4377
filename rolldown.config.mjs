// Bundles the server and the client packages from the TypeScript sources. Node.js takes longer to resolve and link
// hundreds of files than to run them (docs/internals/runtime.md).
import { chmodSync, readFileSync } from 'node:fs'
import { isAbsolute } from 'node:path'
import { clientPackages, PACKAGES } from './scripts/client-packages.mjs'

const inputOf = (entries) => Object.fromEntries(entries.map((entry) => [entry, `src/${entry}.ts`]))

const common = {
  platform: 'node',
  // The parts of zod that we use are bundled: loading the whole package would slow down every process start.
  external: (id) => !id.startsWith('.') && !id.startsWith('src/') && !isAbsolute(id) && id !== 'zod/mini',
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
    'lib/fixed-sizes',
  ]),
  plugins: [serverFiles],
  output: {
    dir: 'dist',
    chunkFileNames: 'chunks/[name].js',
    // Each command uses other parts of these groups, which would otherwise become dozens of tiny chunks.
    // The exception loads a native addon, which most commands do not need.
    codeSplitting: {
      groups: [
        { name: 'lib', test: (id) => /src.(lib|domain).(?!bounded-msgpack)[\w-]+\.ts$/.test(id) },
        {
          name: 'process',
          test: (id) => /src.process.(notify-supervisor|open-files|stop-signal)\.ts$/.test(id),
        },
        { name: 'message', test: (id) => /src.message.[\w-]+\.ts$/.test(id) },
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
