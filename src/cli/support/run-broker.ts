/** Runs a broker node, for `raftmq broker` and for `raftmq proxy` in local mode. */
import { brokerFilePolicy, brokerKeys } from '../../broker/foundation/config/options.ts'
import { type BrokerSources, loadBrokerConfiguration } from '../../process/broker-configuration.ts'
import type { BrokerProcessOptions } from '../../process/broker-process.ts'
import { environmentKeys } from '../../process/environment-settings.ts'
import { javaTlsArguments } from '../../process/java-properties.ts'
import { allowYoungGenerationGrowth } from '../../process/garbage-collection.ts'
import { applyMemorySettings } from '../../process/node-environment.ts'
import { reviewArguments } from '../../domain/file-policy.ts'
import { describeOptions } from './option-report.ts'
import { platformHas } from '../../lib/platform.ts'

export interface BrokerRun extends Pick<BrokerProcessOptions, 'verbose' | 'version'> {
  /** Trailing arguments, which RocketMQ ignores. */
  readonly args: readonly string[]
  readonly printConfig: boolean
}

export async function runBroker(
  sources: BrokerSources & { readonly warnings?: readonly string[] },
  { args, printConfig, ...processOptions }: BrokerRun,
): Promise<void> {
  if (!printConfig && platformHas.mallocSettings) applyMemorySettings()
  if (!printConfig) allowYoungGenerationGrowth(false)
  const { properties, ...configuration } = await loadBrokerConfiguration(sources)
  const { effective } = configuration
  const warnings = [
    ...(sources.warnings ?? []),
    ...configuration.warnings,
    ...reviewArguments(brokerFilePolicy, [...args, ...javaTlsArguments()], new Map(effective)),
  ]
  if (printConfig) {
    for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`)
    process.stdout.write(describeOptions({ effective, keys: brokerKeys, configured: properties }))
    return
  }
  const { runBrokerProcess } = await import('../../process/broker-process.ts')
  await runBrokerProcess(
    { ...configuration, warnings },
    { ...processOptions, configFile: sources.configFile, environmentKeys: environmentKeys(properties) },
  )
}
