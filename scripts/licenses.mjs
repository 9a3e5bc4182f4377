// The third-party code that the packages install or contain: its licenses, its notices and the SBOM.
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Permissive licenses, which ask a redistributor only to keep their notices. OFL-1.1 is for fonts. */
const ALLOWED = new Set([
  '0BSD',
  'Apache-2.0',
  'BlueOak-1.0.0',
  'BSD-2-Clause',
  'BSD-3-Clause',
  'ISC',
  'MIT',
  'OFL-1.1',
])

/** What the build copies into `dist/`, besides the scripts of the console, which Vite lists. */
const COPIED = {
  zod: 'Parts of it are bundled with the server and the client.',
  rolldown: 'Its helper functions are bundled with the server.',
  '@fontsource-variable/inter': 'The font of the web console.',
  'rocketmq-client-nodejs':
    'Its definitions of the gRPC protocol, from Apache RocketMQ. Copyright The Apache Software Foundation.\n' +
    'This product includes software developed at The Apache Software Foundation (https://www.apache.org/).',
}

/** What the workers of the console import. Vite lists only the libraries of the page. */
const IN_WORKERS = { protobufjs: '*' }

const read = (path) => readFileSync(new URL(`../${path}`, import.meta.url), 'utf8')
const lockedPackages = () => JSON.parse(read('package-lock.json')).packages
const CONSOLE_NOTICES = 'console/licenses.txt'
const consoleNotices = (dist) => readFileSync(join(dist, CONSOLE_NOTICES), 'utf8')

/** Whether an SPDX expression can be satisfied with allowed licenses. */
export function isAllowed(expression = '') {
  const inner = /\(([^()]*)\)/.exec(expression)
  if (inner !== null) return isAllowed(expression.replace(inner[0], isAllowed(inner[1]) ? 'MIT' : 'refused'))
  return expression.split(' OR ').some((choice) => choice.split(' AND ').every((id) => ALLOWED.has(id)))
}

/** The packages that npm installs for `dependencies` on any platform, in the versions of the lock file. */
function installedPackages(dependencies) {
  const locked = lockedPackages()
  const found = new Map()
  function visit(from, name, inherited) {
    const path = `${from}/node_modules/${name}`.replace(/^\//, '')
    if (locked[path] === undefined && from !== '') {
      return visit(from.replace(/\/?node_modules\/(@[^/]+\/)?[^/]+$/, ''), name, inherited)
    }
    if (locked[path] === undefined) throw new Error(`${name} is not in package-lock.json; run npm install`)
    if (found.has(path)) return
    const { version, integrity, os, peerDependencies = {}, peerDependenciesMeta = {}, ...entry } = locked[path]
    // The lock file may omit the license of a binary for another platform, which is that of the package it was built
    // for.
    const license = entry.license ?? (os === undefined ? undefined : inherited)
    found.set(path, { name, version, license, integrity })
    const peers = Object.keys(peerDependencies).filter((peer) => peerDependenciesMeta[peer]?.optional !== true)
    for (const other of [...Object.keys({ ...entry.dependencies, ...entry.optionalDependencies }), ...peers]) {
      visit(path, other, license)
    }
  }
  for (const name of Object.keys(dependencies)) if (!name.startsWith('@raftmq/')) visit('', name)
  return [...found.values()]
}

/** The packages of which the package `name` contains a copy. */
function bundledPackages(name, dist) {
  const locked = lockedPackages()
  const copied = (one) => {
    const { version, license } = locked[`node_modules/${one}`]
    return { name: one, version, license }
  }
  if (name !== 'raftmq') return name === '@raftmq/client' ? [copied('zod'), copied('lru-cache')] : []
  const listed = [...consoleNotices(dist).matchAll(/^## (\S+) - (\S+)(?: \((.+)\))?$/gm)]
  if (listed.length === 0) throw new Error('the licenses.txt of the web console lists no packages')
  return [
    ...Object.keys(COPIED).map(copied),
    ...listed.map(([, one, version, license]) => ({ name: one, version, license })),
  ]
}

/**
 * Throws if the server installs or contains a package whose license is unknown or not allowed. The clients use a
 * subset.
 */
export function checkLicenses(dist) {
  const packages = [
    ...installedPackages(JSON.parse(read('package.json')).dependencies),
    ...bundledPackages('raftmq', dist),
  ]
  const refused = packages.filter(({ license }) => !isAllowed(license))
  if (refused.length === 0) return
  const list = refused.map(({ name, version, license = 'no license' }) => `${name}@${version} (${license})`).join(', ')
  throw new Error(
    `licenses not allowed: ${list}; replace the package, or review its license and add it to scripts/licenses.mjs`,
  )
}

export function writeNotices(dist) {
  const locked = lockedPackages()
  const sectionOf = ([name, use]) => {
    const { version, license } = locked[`node_modules/${name}`]
    return `## ${name} - ${version} (${license})\n\n${use}\n\n${read(`node_modules/${name}/LICENSE`).trim()}\n`
  }
  const inWorkers = installedPackages(IN_WORKERS).filter(({ name }) => !/^@types\/|-types$/.test(name))
  for (const { name } of inWorkers) {
    if (!consoleNotices(dist).includes(`## ${name} - `)) {
      appendFileSync(join(dist, CONSOLE_NOTICES), `\n${sectionOf([name, 'Used to decode Protobuf.'])}`)
    }
  }
  const sections = Object.entries(COPIED).map(sectionOf)
  const title =
    '# Third-party notices\n\nThis package contains the following software. Packages that npm installs have their own notices.\n'
  const ofConsole = consoleNotices(dist).replace(/^[^]*?(?=^## )/m, '# Libraries of the web console\n\n')
  writeFileSync(join(dist, 'THIRD-PARTY-NOTICES.txt'), [title, ...sections, ofConsole].join('\n'))
}

const purlOf = ({ name, version }) => `pkg:npm/${name.replace('@', '%40')}@${version}`

function componentOf({ name, version, license, integrity, isBundled }) {
  const purl = purlOf({ name, version })
  const sha512 = /^sha512-(.+)/.exec(integrity ?? '')?.[1]
  return {
    type: 'library',
    'bom-ref': purl,
    name,
    version,
    purl,
    licenses: [{ expression: license }],
    ...(sha512 && { hashes: [{ alg: 'SHA-512', content: Buffer.from(sha512, 'base64').toString('hex') }] }),
    ...(isBundled && { properties: [{ name: 'cdx:npm:package:bundled', value: 'true' }] }),
  }
}

/**
 * A CycloneDX document for a built package. `npm sbom` would leave out what is bundled, because those are development
 * dependencies.
 */
export function sbomOf(manifest, dist) {
  const { name, version, license, dependencies } = manifest
  const own = Object.keys(dependencies).flatMap((one) =>
    one.startsWith('@raftmq/') ? { name: one, version, license } : [],
  )
  const packages = new Map([...own, ...installedPackages(dependencies)].map((one) => [purlOf(one), one]))
  for (const one of bundledPackages(name, dist)) {
    packages.set(purlOf(one), { ...packages.get(purlOf(one)), ...one, isBundled: true })
  }
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: componentOf({ name, version, license }) },
    components: [...packages.keys()]
      .sort((a, b) => a.localeCompare(b, 'en'))
      .map((purl) => componentOf(packages.get(purl))),
  }
}
