// The compiler makes a file of every module, and Node takes longer to find and link 500 of them than to run them all: here
// they become one file for each set of programs that needs them (docs/internals/decisions/0024).
import { readdirSync, rmSync } from 'node:fs'
import { isAbsolute, join, posix, relative, sep } from 'node:path'

/** What is imported or started by its path. */
const ENTRIES = ['index', 'client/index', 'raft/index', 'cli/main', 'tools/experiments/faulty-broker']

/**
 * Replaces the modules that the compiler wrote into `folder`. Their code stays as it is, and in its order: nothing is
 * shortened, packages stay imports, and the types stay where they are.
 */
export async function joinModules(folder) {
  // Not at the top: the scripts are loaded before anything is installed.
  const { rollup } = await import('rollup')
  const pathOf = (id) => relative(folder, id).replaceAll(sep, '/')
  const bundle = await rollup({
    input: Object.fromEntries(ENTRIES.map((entry) => [entry, join(folder, `${entry}.js`)])),
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
    treeshake: false,
    // A helper of the compiler looks at it, and is left to.
    context: 'this',
    onLog(level, log) {
      if (level === 'warn') throw new Error(log.message)
    },
    plugins: [placesOfModules(pathOf)],
  })
  for (const file of readdirSync(folder, { recursive: true })) if (file.endsWith('.js')) rmSync(join(folder, file))
  await bundle.write({
    dir: folder,
    chunkFileNames: 'joined/[name].js',
    hoistTransitiveImports: false,
    minifyInternalExports: false,
  })
  await bundle.close()
}

/** A module is headed by the name of its source, for who follows a stack trace, and believes that it lies where it lay. */
function placesOfModules(pathOf) {
  return {
    name: 'places of modules',
    transform: (code, id) => code.replace(/^(#!.*\n)?/, `$1// src/${pathOf(id).replace(/js$/, 'ts')}\n`),
    // Not `new URL(path, import.meta.url)`: the bundler of an application would look for that file.
    resolveImportMeta(property, { chunkId, moduleId }) {
      if (property !== 'url') return undefined
      return `\`\${import.meta.url}/../${posix.relative(posix.dirname(chunkId), pathOf(moduleId))}\``
    },
  }
}
