// Bundles the compiled modules into one chunk per set of entry points. Node.js takes longer to resolve and link
// hundreds of files than to run them (docs/internals/decisions/0024-module-bundling.md).
import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { isAbsolute, join, posix, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The parts of zod that we use are bundled: loading the whole package would slow down every process start. */
const ZOD = fileURLToPath(new URL('../node_modules/zod/', import.meta.url))

/** Modules that are imported or started by path. */
const ENTRIES = ['index', 'client/index', 'nestjs/index', 'raft/index', 'cli/main', 'local-cluster/faults/fault-agent']

/** Also built as CommonJS, the format of most NestJS applications. Jest cannot `require` an ES module. */
const COMMONJS_ENTRY = 'nestjs/index'

/** Shares the declarations, because copies of classes with private fields would be incompatible types. */
const COMMONJS_TYPES = `// @ts-ignore -- "module": "node16" objects to the format of these declarations, but resolves them.
export * from './index.js'
`

/**
 * Replaces the compiled modules in `directory` with bundles and source maps. The code is not minified or reordered,
 * packages other than zod remain imports, and declaration files are left in place.
 */
export async function bundleModules(directory) {
  // Imported lazily because the scripts load before dependencies are installed.
  const { rollup } = await import('rollup')
  const pathOf = (id) => relative(directory, id).replaceAll(sep, '/')
  const inputOf = (entries) => Object.fromEntries(entries.map((entry) => [entry, join(directory, `${entry}.js`)]))
  const options = {
    external: (id) => !id.startsWith('.') && !isAbsolute(id) && id !== 'zod/mini',
    treeshake: { moduleSideEffects: (_id, isExternal) => isExternal },
    // Compiler helpers read the top-level `this`; do not rewrite it.
    context: 'this',
    onLog(level, log) {
      if ([log.id, ...(log.ids ?? [])].some((id) => id?.startsWith(ZOD))) return
      if (level === 'warn') throw new Error(log.message)
    },
    plugins: [moduleLocations(pathOf)],
  }
  const bundle = await rollup({ ...options, input: inputOf(ENTRIES), cache: true })
  const commonJs = await rollup({ ...options, input: inputOf([COMMONJS_ENTRY]), cache: bundle.cache })
  for (const file of readdirSync(directory, { recursive: true })) {
    if (/\.js(\.map)?$/.test(file)) rmSync(join(directory, file))
    if (file.endsWith('.d.ts')) removeBufferTypeArguments(join(directory, file))
  }
  await bundle.write({
    dir: directory,
    chunkFileNames: 'chunks/[name].js',
    sourcemap: true,
    sourcemapExcludeSources: true,
    hoistTransitiveImports: false,
    minifyInternalExports: false,
  })
  await bundle.close()
  await commonJs.write({ dir: directory, format: 'cjs', entryFileNames: '[name].cjs', inlineDynamicImports: true })
  await commonJs.close()
  writeFileSync(join(directory, `${COMMONJS_ENTRY}.d.cts`), COMMONJS_TYPES)
  copyFileSync(join(ZOD, 'LICENSE'), join(directory, 'chunks/zod.LICENSE'))
}

/** The compiler writes inferred types as `Buffer<ArrayBufferLike>`, but `Buffer` is not generic before TypeScript 5.7. */
function removeBufferTypeArguments(path) {
  writeFileSync(path, readFileSync(path, 'utf8').replaceAll(/\bBuffer<ArrayBuffer(Like)?>/g, 'Buffer'))
}

/** Loads the compiler's source maps and preserves each module's original `import.meta.url`. */
function moduleLocations(pathOf) {
  return {
    name: 'module-locations',
    resolveId: (id) => (id === 'zod/mini' ? join(ZOD, 'mini/index.js') : undefined),
    load(id) {
      if (id.startsWith(ZOD)) return undefined
      const [code, map] = [id, `${id}.map`].map((path) => readFileSync(path, 'utf8'))
      return { code, map, moduleSideEffects: 'no-treeshake' }
    },
    // An application's bundler would try to resolve `new URL(path, import.meta.url)` as an asset.
    resolveImportMeta(property, { chunkId, format, moduleId }) {
      if (property !== 'url') return undefined
      const url = format === 'cjs' ? "require('node:url').pathToFileURL(__filename).href" : 'import.meta.url'
      return `\`\${${url}}/../${posix.relative(posix.dirname(chunkId), pathOf(moduleId))}\``
    },
  }
}
