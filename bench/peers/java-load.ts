/** Builds the load generator for the stock Java client (`bench/java/StockLoad.java`). */
import { join } from 'node:path'
import { missingTool, programClassPath } from '../../testkit/java/maven.ts'
import { cacheDirectory, checkout } from '../../testkit/paths.ts'
import type { LoadCommand } from '../load/load-process.ts'

/** Rejects if a JDK or Maven is missing or the dependencies cannot be downloaded. */
export async function javaLoad(): Promise<LoadCommand> {
  const missing = await missingTool()
  if (missing !== undefined) throw new Error(`${missing} is not installed`)
  const path = await programClassPath('client-5.5', join(checkout, 'bench/java/StockLoad.java'))
  const jvm = ['-Xms256m', '-Xmx512m', `-Duser.home=${cacheDirectory('home')}`, '-Drocketmq.client.logUseSlf4j=false']
  return { command: 'java', args: [...jvm, '-cp', path, 'StockLoad'] }
}
