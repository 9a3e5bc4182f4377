// Writes @raftmq/client and @raftmq/nestjs: code in both module formats, declarations and generated manifests
// (docs/internals/runtime.md).
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { dirname, join, posix } from 'node:path'

/** Each is built from `src/<name>/index.ts` and named `@raftmq/<name>`. */
export const PACKAGES = ['client', 'nestjs']

const inRepository = (path) => new URL(`../${path}`, import.meta.url)
const server = JSON.parse(readFileSync(inRepository('package.json'), 'utf8'))

/** The fields of each manifest that cannot be derived from the code. */
const MANIFESTS = {
  client: {
    description: 'Producers, consumers and an admin client for RaftMQ and Apache RocketMQ.',
    peerDependencies: { '@opentelemetry/api': '^1.9.0' },
    peerDependenciesMeta: { '@opentelemetry/api': { optional: true } },
  },
  nestjs: {
    description: 'A NestJS microservice transport and client for RaftMQ and Apache RocketMQ.',
    peerDependencies: {
      '@nestjs/common': '^11.0.0 || ^12.0.0',
      '@nestjs/microservices': '^11.0.0 || ^12.0.0',
      rxjs: '^7.2.0',
    },
  },
}

/** Loaded through `createRequire` on first use, so the bundler does not see them. */
const LAZY_DEPENDENCIES = { client: ['lz4-napi'], nestjs: [] }

/** Both formats share the declarations, because copies of classes with private fields would be incompatible types. */
const COMMONJS_TYPES = `// @ts-ignore -- "module": "node16" objects to the format of these declarations, but resolves them.
export * from './index.js'
`

const INTERNAL_TYPES = '// For @raftmq/nestjs only. These exports may change in any release.\nexport {}\n'

/** A Rolldown plugin that turns the bundles into packages. Both entries import the chunk `client/internal`. */
export const clientPackages = {
  name: 'client-packages',
  // The client only passes its location to `createRequire`, which also accepts a path. esbuild leaves `import.meta`
  // empty when it converts an application to CommonJS.
  renderChunk: (code) =>
    code
      .replace(/"\.\.\/client\/internal\.c?js"/, '"@raftmq/client/internal"')
      .replaceAll('import.meta.url', '(import.meta.url ?? __filename)'),
  generateBundle({ format }, bundle) {
    if (format !== 'es') return
    const emit = (fileName, source) => this.emitFile({ type: 'asset', fileName, source })
    for (const name of PACKAGES) {
      const chunks = Object.values(bundle).filter(({ fileName }) => fileName.startsWith(`${name}/`))
      emit(`${name}/package.json`, `${JSON.stringify(manifestOf(name, chunks), undefined, 2)}\n`)
      emit(`${name}/README.md`, readFileSync(inRepository(`src/${name}/README.md`)))
      emit(`${name}/LICENSE`, readFileSync(inRepository('LICENSE')))
    }
    emit('client/lru-cache.LICENSE', readFileSync(inRepository('node_modules/lru-cache/LICENSE.md')))
    emit('client/zod.LICENSE', readFileSync(inRepository('node_modules/zod/LICENSE')))
  },
}

/** Gives each package in `dist/packages` its declarations, from those that the compiler wrote to `dist/types`. */
export function writeDeclarations(dist) {
  const types = join(dist, 'types')
  const write = (path, text) => {
    mkdirSync(dirname(join(dist, 'packages', path)), { recursive: true })
    writeFileSync(join(dist, 'packages', path), text)
  }
  // The compiler writes inferred types as `Buffer<ArrayBufferLike>`, but `Buffer` is not generic before TypeScript 5.7.
  for (const file of readdirSync(types, { recursive: true }).filter((name) => name.endsWith('.d.ts'))) {
    const text = readFileSync(join(types, file), 'utf8')
    writeFileSync(join(types, file), text.replaceAll(/\bBuffer<ArrayBuffer(Like)?>/g, 'Buffer'))
  }
  for (const name of PACKAGES) {
    for (const [path, text] of declarationsOf(name, types)) write(`${name}/types/${path}`, text)
    write(`${name}/index.d.ts`, `export * from './types/${name}/index.js'\n`)
    write(`${name}/index.d.cts`, COMMONJS_TYPES)
  }
  for (const extension of ['ts', 'cts']) write(`client/internal.d.${extension}`, INTERNAL_TYPES)
}

function manifestOf(name, chunks) {
  const { description, ...peers } = MANIFESTS[name]
  const imported = chunks
    .flatMap(({ imports }) => imports)
    .filter((id) => !isBuiltin(id) && !id.startsWith(`${name}/`))
    .map((id) => (id.startsWith('client/') ? '@raftmq/client' : /^(@[^/]+\/)?[^/]+/.exec(id)[0]))
    .filter((id) => !(id in peers.peerDependencies))
  // The client's version is exact, because `@raftmq/client/internal` is not a stable interface.
  const versions = { ...server.dependencies, '@raftmq/client': server.version }
  const dependencies = [...imported, ...LAZY_DEPENDENCIES[name]].map((id) => {
    if (versions[id] === undefined) throw new Error(`@raftmq/${name} imports ${id}; add it to package.json`)
    return [id, versions[id]]
  })
  const { version, license, keywords, type, engines, sideEffects } = server
  return {
    name: `@raftmq/${name}`,
    version,
    description,
    license,
    keywords,
    type,
    engines,
    sideEffects,
    main: './index.cjs',
    types: './index.d.cts',
    exports: {
      '.': conditionsOf('index'),
      ...(name === 'client' && { './internal': conditionsOf('internal') }),
      './package.json': './package.json',
    },
    dependencies: Object.fromEntries(dependencies.toSorted(([a], [b]) => a.localeCompare(b, 'en'))),
    ...peers,
    publishConfig: { access: 'public' },
  }
}

/**
 * Node.js (`module-sync`) and bundlers (`module`) load the ES module for `require` too, so an application that mixes
 * the formats gets one copy of each class. The CommonJS build is for loaders that cannot do that, such as Jest.
 */
function conditionsOf(file) {
  const esm = `./${file}.js`
  return {
    types: { import: `./${file}.d.ts`, require: `./${file}.d.cts` },
    'module-sync': esm,
    module: esm,
    import: esm,
    require: `./${file}.cjs`,
  }
}

/** Returns the text of each declaration file that the package's entry reaches, by its path in `directory`. */
function declarationsOf(name, directory) {
  const files = new Map([[`${name}/index.d.ts`, '']])
  // The iteration also visits the files that it adds.
  for (const path of files.keys()) {
    const follow = (_match, specifier) => {
      const target = posix.join(posix.dirname(path), `${specifier}.d.ts`)
      if (name !== 'client' && target === 'client/index.d.ts') return "'@raftmq/client'"
      if (name !== 'client' && target.startsWith('client/')) {
        throw new Error(`the declarations in ${path} refer to ${target}; import the type from client/index.ts`)
      }
      if (!files.has(target)) files.set(target, '')
      return `'${specifier}.js'`
    }
    const text = readFileSync(join(directory, path), 'utf8')
    files.set(path, text.replaceAll(/(?<=from |import\()['"](\.[^'"]+)\.[jt]s['"]/g, follow))
  }
  return files
}
