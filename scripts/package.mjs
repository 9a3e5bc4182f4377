import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { Evidence } from './evidence.mjs'
import { checkLicenses, sbomOf } from './licenses.mjs'
import { setUp } from './setup.mjs'
import { main, pack, readJson, root, runNode } from './steps.mjs'

const USAGE = `npm run package [-- options]: writes the package tarballs, the Helm chart, SBOMs and checksums

  --out DIRECTORY  where to write them (default: release)
  --release        refuse unless every step of ".ci/run all" has passed on exactly these files`
const dist = join(root, 'dist')

await main(async (args) => {
  const { values } = parseArgs({
    args,
    options: { out: { type: 'string' }, release: { type: 'boolean' }, help: { type: 'boolean' } },
  })
  if (values.help) return console.log(USAGE)
  if (values.release) checkEvidence()
  if ((await runNode(join(root, 'scripts/version.mjs'), ['--check'])) !== 0) return 1
  await setUp('tools', 'release')
  checkLicenses(dist)
  const out = resolve(root, values.out ?? 'release')
  const tarballs = await pack(out)
  const files = [...Object.values(tarballs), packChart(out), ...Object.entries(tarballs).map(writeSbom)]
  const checksums = join(out, 'SHA256SUMS')
  const lines = files.map(
    (path) => `${createHash('sha256').update(readFileSync(path)).digest('hex')}  ${basename(path)}\n`,
  )
  writeFileSync(checksums, lines.join(''))
  for (const path of [...files, checksums]) console.log(path)
  return 0
})

function checkEvidence() {
  const evidence = new Evidence()
  const missing = evidence.missing()
  if (missing.length === 0) return
  const heading = `the files of tree ${evidence.tree} cannot be released; run ".ci/run all" until these steps pass:`
  throw new Error([heading, ...missing].join('\n  '))
}

/**
 * A packaged chart is only an archive of its directory, so this does not need Helm. Helm's file name is that of the
 * server's tarball.
 */
function packChart(out) {
  const path = join(out, `raftmq-chart-${readJson(join(root, 'package.json')).version}.tgz`)
  // GNU tar takes a Windows drive letter in the archive's name for a host. The tar of macOS would add its metadata as
  // files.
  const options = { cwd: out, env: { ...process.env, COPYFILE_DISABLE: '1' } }
  execFileSync('tar', ['--numeric-owner', '-czf', basename(path), '-C', join(root, 'deploy/helm'), 'raftmq'], options)
  return path
}

function writeSbom([name, tarball]) {
  const directory = name === 'raftmq' ? root : join(dist, 'packages', basename(name))
  const path = tarball.replace(/\.tgz$/, '.cdx.json')
  writeFileSync(path, `${JSON.stringify(sbomOf(readJson(join(directory, 'package.json')), dist), undefined, 2)}\n`)
  return path
}
