/**
 * The fixtures of a feature level are one archive, `level-N.tar.gz` (docs/internals/adding-a-feature.md):
 *
 *     store/, tier/               a data directory after a clean shutdown, and its tiered storage
 *     backup, backup.encrypted    backup files of that node
 *     chain/                      a full and an incremental backup
 *     contents.msgpack            log frames, peer frames and what they meant to the build that wrote them (`Contents`)
 */
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pack, unpack } from 'msgpackr'
import { checkout } from '../../testkit/paths.ts'
import type { Receipts } from './application.ts'
import type { Entry } from './log.ts'
import type { PeerFixtures } from './peers.ts'

export interface Contents {
  /** The node's wall clock when it stopped. */
  readonly stoppedMs: number
  readonly receipts: Receipts
  /** The whole log of the node, including what retention has deleted. */
  readonly recorded: readonly Entry[]
  /** Every command and record type, including those that only rare events cause. */
  readonly scripted: readonly Entry[]
  readonly peers: PeerFixtures
}

/** The SHA-256 of the archive of each released level, starting with level 1. */
export const RELEASED_ARCHIVES = [
  'fecca20b7973a8425adf1d49a3d6f4401ab5d04fd767c8471625ff3761bd8236',
  'f64f5383f9bf7dfd8092f6847d2fe75132c99dcf4dbffa1c1b847a1809b1f7af',
  '8f838105c02fa2b57724785f2b4cdc5c00071df54680b2e511efeef9b7dab9fe',
  '7f3471dafdee6d7638803b261919c867a969441649ece63aa2ccf3b14a5a749f',
  '4eb4f0f1ad36ed6c37fcb29c716412675cf4e8f4a55b630821839661579a3a3c',
  'ca0f44d3bde525ff30b9591cc5bf8d58eeec79095697851f7e558658c3ccbecc',
]

const CONTENTS = 'contents.msgpack'

export const archivePath = (level: number): string => `test/formats/level-${level}.tar.gz`

export const frozenLevels = (): number[] =>
  readdirSync(join(checkout, 'test/formats')).flatMap(
    (name) => /^level-(\d+)\.tar\.gz$/.exec(name)?.slice(1).map(Number) ?? [],
  )

export function writeArchive(level: number, directory: string, contents: Contents): void {
  writeFileSync(join(directory, CONTENTS), pack(contents))
  const args = [
    '--numeric-owner',
    '-czf',
    join(checkout, archivePath(level)),
    '-C',
    directory,
    ...readdirSync(directory),
  ]
  execFileSync('tar', args, { env: { ...process.env, COPYFILE_DISABLE: '1' } })
}

export function extractArchive(level: number, directory: string): Contents {
  execFileSync('tar', ['--no-same-owner', '-xzf', join(checkout, archivePath(level)), '-C', directory])
  return unpack(readFileSync(join(directory, CONTENTS)))
}

/** A copy of `value` as an archive would return it. */
export const asStored = <T>(value: T): T => unpack(Buffer.from(pack(value)))
