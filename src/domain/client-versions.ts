/** RocketMQ's numeric codes for client languages and versions. */

export const LanguageCode = {
  JAVA: 0,
  CPP: 1,
  DOTNET: 2,
  PYTHON: 3,
  DELPHI: 4,
  ERLANG: 5,
  RUBY: 6,
  OTHER: 7,
  HTTP: 8,
  GO: 9,
  PHP: 10,
  OMS: 11,
  RUST: 12,
  NODE_JS: 13,
} as const

/** Ordinals of the RocketMQ MQVersion values at which behaviour changes. */
export const Version = {
  /** The first version with `DefaultLitePullConsumer`. */
  V4_6_0: 333,
  /** The last version whose clients add the unique-key query flag after signing (RocketMQ MQAdminImpl). */
  V4_9_3: 399,
  /** The first version whose clients parse routes in standard JSON (ClientRequestProcessor), and read LZ4 and zstd. */
  V4_9_4: 401,
  V5_0_0: 413,
  V5_3_1: 475,
  V5_3_3: 479,
} as const

/** The RocketMQ version that RaftMQ reports in commands and broker registrations. */
export const PROTOCOL_VERSION: number = Version.V5_3_3

const languageCodes: ReadonlyMap<string, number> = new Map(Object.entries(LanguageCode))
const languageNames: ReadonlyMap<number, string> = new Map([...languageCodes].map(([name, code]) => [code, name]))

/** The name of a language in JSON; `OTHER` for an unknown code. */
export function languageName(code: number): string {
  return languageNames.get(code) ?? 'OTHER'
}

export function languageCode(name: string): number {
  return languageCodes.get(name) ?? LanguageCode.OTHER
}

/**
 * Whether a client answers GO_AWAY by reconnecting and repeating the request, even one that it would not otherwise
 * retry (NettyRemotingClient.invokeImpl).
 */
export const repeatsAfterGoAway = (client: { readonly language: number; readonly version: number }): boolean =>
  client.language === LanguageCode.JAVA && client.version > Version.V5_3_1
