// Bundles the compiled modules into one chunk per set of entry points. Node.js takes longer to resolve and link
// hundreds of files than to run them (docs/internals/decisions/0024-module-bundling.md).
import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { isAbsolute, join, posix, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { PACKAGES, writePackages } from './client-packages.mjs'

/** The parts of zod that we use are bundled: loading the whole package would slow down every process start. */
const ZOD = fileURLToPath(new URL('../node_modules/zod/', import.meta.url))

/** The server's modules that are imported or started by path. */
const ENTRIES = ['index', 'raft/index', 'cli/main', 'local-cluster/faults/fault-agent', 'store/common/fixed-sizes']

/**
 * Replaces the compiled modules in `directory` with the server's bundles and source maps, and writes the client
 * packages to `directory/packages`. The code is not minified or reordered, packages other than zod remain imports, and
 * declaration files are left in place.
 */
export async function bundleModules(directory) {
  // Imported lazily because the scripts load before dependencies are installed.
  const { rollup } = await import('rollup')
  const pathOf = (id) => relative(directory, id).replaceAll(sep, '/')
  const inputOf = (entries) => Object.fromEntries(entries.map((entry) => [entry, join(directory, `${entry}.js`)]))
  const options = {
    external: (id) => !id.startsWith('.') && !isAbsolute(id) && id !== 'zod/mini',
    // Compiler helpers read the top-level `this`; do not rewrite it.
    context: 'this',
    onLog(level, log) {
      if ([log.id, ...(log.ids ?? [])].some((id) => id?.startsWith(ZOD))) return
      if (level === 'warn') throw new Error(log.message)
    },
  }
  const resolveZod = { name: 'zod', resolveId: (id) => (id === 'zod/mini' ? join(ZOD, 'mini/index.js') : undefined) }
  const server = await rollup({
    ...options,
    input: inputOf(ENTRIES),
    treeshake: { moduleSideEffects: (_id, isExternal) => isExternal },
    plugins: [resolveZod, moduleLocations(pathOf)],
  })
  // Tree shaking keeps the server's parts of the shared modules, and their dependencies, out of the client.
  const clients = await rollup({
    ...options,
    input: inputOf(PACKAGES.map((name) => `${name}/index`)),
    treeshake: { moduleSideEffects: false },
    plugins: [resolveZod],
  })
  for (const file of readdirSync(directory, { recursive: true })) {
    if (/\.js(\.map)?$/.test(file)) rmSync(join(directory, file))
    if (file.endsWith('.d.ts')) removeBufferTypeArguments(join(directory, file))
  }
  await server.write({
    dir: directory,
    chunkFileNames: 'chunks/[name].js',
    sourcemap: true,
    sourcemapExcludeSources: true,
    hoistTransitiveImports: false,
    minifyInternalExports: false,
  })
  await server.close()
  await writePackages(clients, directory)
  await clients.close()
  rmSync(join(directory, 'nestjs'), { recursive: true })
  copyFileSync(join(ZOD, 'LICENSE'), join(directory, 'packages/client/zod.LICENSE'))
}

/** The compiler writes inferred types as `Buffer<ArrayBufferLike>`, but `Buffer` is not generic before TypeScript 5.7. */
function removeBufferTypeArguments(path) {
  writeFileSync(path, readFileSync(path, 'utf8').replaceAll(/\bBuffer<ArrayBuffer(Like)?>/g, 'Buffer'))
}

/** Loads the compiler's source maps and preserves each module's original `import.meta.url`. */
function moduleLocations(pathOf) {
  return {
    name: 'module-locations',
    load(id) {
      if (id.startsWith(ZOD)) return undefined
      const [code, map] = [id, `${id}.map`].map((path) => readFileSync(path, 'utf8'))
      return { code, map, moduleSideEffects: 'no-treeshake' }
    },
    // An application's bundler would try to resolve `new URL(path, import.meta.url)` as an asset.
    resolveImportMeta(property, { chunkId, moduleId }) {
      if (property !== 'url') return undefined
      return `\`\${import.meta.url}/../${posix.relative(posix.dirname(chunkId), pathOf(moduleId))}\``
    },
  }
}
