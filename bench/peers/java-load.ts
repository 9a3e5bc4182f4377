/** Builds the load generators in `bench/java`. */
import { join } from 'node:path'
import { missingTool, programClassPath, type Release } from '../../testkit/java/maven.ts'
import { cacheDirectory, checkout } from '../../testkit/paths.ts'
import type { LoadCommand } from '../load/loads.ts'
import { QUIET_SLF4J } from './java-server.ts'

const source = (name: string): string => join(checkout, `bench/java/${name}.java`)

let checked: Promise<string | undefined> | undefined
/** Like `missingTool`, which starts three JVMs, but only once. */
export const missingJavaTool = (): Promise<string | undefined> => (checked ??= missingTool())

/** Rejects if a JDK or Maven is missing or the dependencies cannot be downloaded. */
export async function javaProgram(release: Release, main: string, ...shared: string[]): Promise<LoadCommand> {
  const missing = await missingJavaTool()
  if (missing !== undefined) throw new Error(`${missing} is not installed`)
  const path = await programClassPath(release, source(main), ...shared.map(source))
  const jvm = [
    '-Xms256m',
    // Under overload, the remoting client keeps the requests that it could not write, even after their timeout.
    '-Xmx2g',
    `-Duser.home=${cacheDirectory('home')}`,
    '-Drocketmq.client.logUseSlf4j=false',
    QUIET_SLF4J,
  ]
  return { command: 'java', args: [...jvm, '-cp', path, main] }
}
