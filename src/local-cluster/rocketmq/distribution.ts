/** Finds the user's RocketMQ and the Java that runs it. Nothing is downloaded, and nothing in it is changed. */
import { execFile } from 'node:child_process'
import { existsSync, globSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { javaErrors, type Jvm, opens } from './java-server.ts'

export interface Distribution {
  /** Such as `5.5.1`. */
  readonly version: string
  readonly javaVersion: string
  readonly jvm: Jvm
}

const ADVICE = 'pass the directory of an unpacked binary release'

const refuse = (message: string): Error => javaErrors.create('ROCKETMQ_NOT_STARTED', message)

/**
 * Like RocketMQ's scripts, it prefers the Java of `JAVA_HOME`.
 * @throws `ROCKETMQ_NOT_STARTED`
 */
export async function findDistribution(home: string, javaHome = process.env['JAVA_HOME']): Promise<Distribution> {
  if (!existsSync(home)) throw refuse(`${resolve(home)} does not exist; ${ADVICE}`)
  const lib = resolve(home, 'lib')
  const jars = globSync('rocketmq-broker-*.jar', { cwd: lib })
  const version = /-(\d+\.\d+\..*)\.jar$/.exec(jars[0] ?? '')?.[1]
  if (version === undefined || jars.length > 1) {
    const found = jars.length > 1 ? 'several files' : 'no file'
    throw refuse(`${lib} has ${found} rocketmq-broker-VERSION.jar; ${ADVICE}`)
  }
  if (!/^(?:4\.9|5)\./.test(version)) throw refuse(`${home} has RocketMQ ${version}; use 4.9 or 5.x`)
  const java = javaHome ? resolve(javaHome, 'bin', 'java') : 'java'
  const { stderr } = await promisify(execFile)(java, ['-version']).catch((error: unknown) => {
    const missing = javaHome ? `JAVA_HOME is ${javaHome}, which has no bin/java` : 'there is no java on the PATH'
    const problem = errorCode(error) === 'ENOENT' ? missing : errorMessage(error).trim()
    throw refuse(`RocketMQ needs Java, but ${problem}; install a JDK, and set JAVA_HOME to it`)
  })
  const javaVersion = /version "([^"]+)"/.exec(stderr)?.[1] ?? 'unknown'
  // Java 8, which calls itself 1.8, has no modules.
  const opened = javaVersion.startsWith('1.') ? [] : opens('jdk.internal.ref', 'jdk.internal.misc')
  // Otherwise a broker spends most of a restart on generating certificates, which would count as its downtime.
  const options = [...opened, '-Dtls.server.mode=disabled']
  return { version, javaVersion, jvm: { java, options, classPath: join(lib, '*') } }
}
