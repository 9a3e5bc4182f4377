import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { basename, delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { SHORT_LIVED } from './jvm.ts'
import { cacheDirectory, filledDirectory, javaSources } from '../paths.ts'
import { shaped } from '../json.ts'

const run = promisify(execFile)
const windows = process.platform === 'win32'

/** The name of a POM in test/interop/java, one per stock release. */
export type Release =
  | 'client-5.5'
  | 'client-5.3'
  | 'client-4.9'
  | 'client-4.7'
  | 'client-4.4'
  | 'client-3.2'
  | 'spring-cloud-2023'
  | 'grpc-5.2'
  | 'spring-2.3'
  | 'spring-2.2'
  | 'qpid-jms'
  | 'tools-5.5'
  | 'tools-4.9'
  | 'server-5.5'
  | 'server-4.9'
  | 'proxy-5.5'
  | 'kafka-4.4'
  | 'testcontainers-2'

/** The first Java tool that is missing on this machine, or undefined. */
export async function missingTool(): Promise<string | undefined> {
  for (const tool of ['java', 'javac', 'mvn']) {
    try {
      await run(tool, ['-version'], { shell: windows })
    } catch {
      return tool
    }
  }
  return undefined
}

/** Resolves a release with Maven. The class path is cached until the POM changes or a jar is missing. */
export async function classPath(release: Release): Promise<string> {
  const pom = join(javaSources, `${release}.xml`)
  const digest = createHash('sha256').update(readFileSync(pom)).digest('hex').slice(0, 12)
  const file = join(cacheDirectory('class-paths'), `${release}-${digest}`)
  if (existsSync(file)) {
    const cached = readFileSync(file, 'utf8').trim()
    if (cached.split(delimiter).every((jar) => existsSync(jar))) return cached
  }
  const goal = ['-q', '-B', '-f', pom, 'dependency:build-classpath', `-Dmdep.outputFile=${file}`]
  try {
    const env = { MAVEN_OPTS: SHORT_LIVED.join(' '), ...process.env }
    await run('mvn', goal, { env, shell: windows, maxBuffer: 16 << 20 })
  } catch (error) {
    const output = shaped<{ stdout?: string; stderr?: string }>(error)
    throw new Error(`Maven could not resolve ${release}:\n${output.stdout ?? ''}${output.stderr ?? ''}`, {
      cause: error,
    })
  }
  return readFileSync(file, 'utf8').trim()
}

/** Compiles the driver against a release; returns the class path to run it with. */
export function driverClassPath(release: Release, program: 'Driver' | 'Admin' = 'Driver'): Promise<string> {
  return programClassPath(release, join(javaSources, `${program}.java`))
}

/**
 * Compiles a program and its `shared` source files against a release if it has changed. Returns the class path to run
 * it with.
 */
export async function programClassPath(release: Release, source: string, ...shared: string[]): Promise<string> {
  const jars = await classPath(release)
  const sources = [source, ...shared]
  // The versions of Spring that these releases bring cannot scan newer class files.
  const target = ['--release', release.startsWith('spring') ? '17' : '25']
  const digest = createHash('sha256')
    .update(Buffer.concat(sources.map((file) => readFileSync(file))))
    .update(jars + target.join())
    .digest('hex')
    .slice(0, 12)
  const jvm = SHORT_LIVED.map((option) => `-J${option}`)
  const classes = await filledDirectory(join('driver', `${release}-${basename(source, '.java')}-${digest}`), (output) =>
    run('javac', [...jvm, ...target, '-nowarn', '-d', output, '-cp', jars, ...sources]),
  )
  return classes + delimiter + jars
}
