/** Packs the package and installs it in a directory outside the checkout. */
import { execFile } from 'node:child_process'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { parseJson } from '../../../testkit/json.ts'
import { checkout, temporaryDirectory } from '../../../testkit/paths.ts'

const run = promisify(execFile)

/** The oldest supported TypeScript version. */
const OLDEST_TYPESCRIPT = '5.4.5'

export interface Compiler {
  readonly module: string
  readonly moduleResolution: string
  /** Use the oldest supported compiler instead of the checkout's. */
  readonly isOldest?: boolean
}

export class InstalledPackage {
  readonly directory: string

  private constructor(directory: string) {
    this.directory = directory
  }

  /** Installs the package together with an example and its dependencies. */
  static async withExample(example: string): Promise<InstalledPackage> {
    const directory = temporaryDirectory('package')
    const source = join(checkout, 'examples', example)
    const [packed] = parseJson<{ filename: string }[]>(
      await npm(checkout, 'pack', '--json', '--ignore-scripts', '--pack-destination', directory),
    )
    const wanted = parseJson<{ dependencies: Record<string, string> }>(
      readFileSync(join(source, 'package.json'), 'utf8'),
    )
    const dependencies = {
      ...wanted.dependencies,
      raftmq: `file:${packed?.filename ?? ''}`,
      typescript: OLDEST_TYPESCRIPT,
    }
    writeFileSync(join(directory, 'package.json'), JSON.stringify({ ...wanted, dependencies }))
    writeFileSync(join(directory, 'main.mjs'), readFileSync(join(source, 'main.mjs')))
    await npm(directory, 'install', '--no-audit', '--no-fund', '--prefer-offline', '--loglevel=error')
    return new InstalledPackage(directory)
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.directory, name), text)
  }

  /** Runs a program in the directory and resolves with its output. Rejects on failure or timeout. */
  async run(program: string, ...rest: string[]): Promise<string> {
    const { stdout } = await run(process.execPath, [program, ...rest], { cwd: this.directory, timeout: 60_000 })
    return stdout
  }

  /** Type-checks a source file. Resolves with the compiler's errors, or an empty string. */
  async typeErrors(source: string, compiler: Compiler): Promise<string> {
    const options = ['--noEmit', '--strict', '--exactOptionalPropertyTypes', '--target', 'es2022', '--types', 'node']
    const types = ['--typeRoots', join(checkout, 'node_modules/@types')]
    const modules = ['--module', compiler.module, '--moduleResolution', compiler.moduleResolution]
    const tsc = join(compiler.isOldest === true ? this.directory : checkout, 'node_modules/typescript/bin/tsc')
    try {
      await run(process.execPath, [tsc, ...options, ...types, ...modules, source], { cwd: this.directory })
      return ''
    } catch (error) {
      if (error instanceof Error && 'stdout' in error) return String(error.stdout)
      throw error
    }
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true })
  }
}

async function npm(directory: string, ...rest: string[]): Promise<string> {
  const { stdout } = await run('npm', rest, { cwd: directory, shell: process.platform === 'win32' })
  return stdout
}
