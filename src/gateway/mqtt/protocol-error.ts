/** The MQTT 5 reason codes that this server sends (§2.4). */
export const Reason = {
  success: 0x00,
  noSubscriptionExisted: 0x11,
  unspecifiedError: 0x80,
  malformedPacket: 0x81,
  protocolError: 0x82,
  unsupportedProtocolVersion: 0x84,
  clientIdNotValid: 0x85,
  badUserNameOrPassword: 0x86,
  notAuthorized: 0x87,
  serverUnavailable: 0x88,
  serverBusy: 0x89,
  serverShuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepAliveTimeout: 0x8d,
  sessionTakenOver: 0x8e,
  topicNameInvalid: 0x90,
  topicAliasInvalid: 0x94,
  packetTooLarge: 0x95,
  quotaExceeded: 0x97,
} as const
export type ReasonName = keyof typeof Reason

/** Ends a connection. An MQTT 5 client is told the reason. */
export class ProtocolError extends Error {
  readonly reason: ReasonName

  constructor(reason: ReasonName, message: string) {
    super(message)
    this.reason = reason
  }
}

export const malformed = (message: string): ProtocolError => new ProtocolError('malformedPacket', message)
export const violation = (message: string): ProtocolError => new ProtocolError('protocolError', message)
