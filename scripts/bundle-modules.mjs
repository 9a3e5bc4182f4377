// Bundles the compiled modules into one chunk per set of entry points. Node.js takes longer to resolve and link
// hundreds of files than to run them (docs/internals/decisions/0024-module-bundling.md).
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { isAbsolute, join, posix, relative, sep } from 'node:path'

/** Modules that are imported or started by path. */
const ENTRIES = ['index', 'client/index', 'raft/index', 'cli/main', 'tools/experiments/faulty-broker']

/**
 * Replaces the compiled modules in `directory` with bundles and source maps. The code is not minified or reordered,
 * packages remain imports, and declaration files are left in place.
 */
export async function bundleModules(directory) {
  // Imported lazily because the scripts load before dependencies are installed.
  const { rollup } = await import('rollup')
  const pathOf = (id) => relative(directory, id).replaceAll(sep, '/')
  const bundle = await rollup({
    input: Object.fromEntries(ENTRIES.map((entry) => [entry, join(directory, `${entry}.js`)])),
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
    treeshake: false,
    // Compiler helpers read the top-level `this`; do not rewrite it.
    context: 'this',
    onLog(level, log) {
      if (level === 'warn') throw new Error(log.message)
    },
    plugins: [moduleLocations(pathOf)],
  })
  for (const file of readdirSync(directory, { recursive: true }))
    if (/\.js(\.map)?$/.test(file)) rmSync(join(directory, file))
  await bundle.write({
    dir: directory,
    chunkFileNames: 'chunks/[name].js',
    sourcemap: true,
    sourcemapExcludeSources: true,
    hoistTransitiveImports: false,
    minifyInternalExports: false,
  })
  await bundle.close()
}

/** Loads the compiler's source maps and preserves each module's original `import.meta.url`. */
function moduleLocations(pathOf) {
  return {
    name: 'module-locations',
    load: (id) => ({ code: readFileSync(id, 'utf8'), map: readFileSync(`${id}.map`, 'utf8') }),
    // An application's bundler would try to resolve `new URL(path, import.meta.url)` as an asset.
    resolveImportMeta(property, { chunkId, moduleId }) {
      if (property !== 'url') return undefined
      return `\`\${import.meta.url}/../${posix.relative(posix.dirname(chunkId), pathOf(moduleId))}\``
    },
  }
}
