/** Java system properties, which RocketMQ's start scripts take from JAVA_OPT and JAVA_OPT_EXT. */
import type { Properties } from '../lib/properties.ts'

type Environment = Readonly<Record<string, string | undefined>>

/** The `-Dname=value` words by name. The last one wins, as in Java. */
export function javaProperties(environment: Environment = process.env): ReadonlyMap<string, string> {
  const words = `${environment['JAVA_OPT']} ${environment['JAVA_OPT_EXT']}`.matchAll(/(?<!\S)-D([^\s=]+)=?(\S*)/g)
  return new Map(Array.from(words, ([, name = '', value = '']) => [name, value]))
}

/** The `-Dtls.*` properties as command-line words. */
export function javaTlsArguments(environment: Environment = process.env): readonly string[] {
  return [...javaProperties(environment)].flatMap(([name, value]) =>
    name.startsWith('tls.') ? [`-D${name}=${value}`] : [],
  )
}

/** Adds the address server of the system properties, unless `properties` names one. */
export function withAddressServer(properties: Properties, environment: Environment = process.env): Properties {
  const java = javaProperties(environment)
  const entries = Object.entries({
    rmqAddressServerDomain: 'rocketmq.namesrv.domain',
    rmqAddressServerSubGroup: 'rocketmq.namesrv.domain.subgroup',
  }).flatMap(([key, name]) => {
    const value = java.get(name)
    const isSet = properties.entries.some((entry) => entry.key === key)
    return value === undefined || isSet ? [] : [{ key, value, source: `-D${name}`, line: 0 }]
  })
  return { ...properties, entries: [...properties.entries, ...entries] }
}
