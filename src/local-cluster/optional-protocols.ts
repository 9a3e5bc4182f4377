/** The protocols that a local cluster serves on request: `raftmq up --<name>` and `startCluster({ <name>: true })`. */
export const optionalProtocols = {
  mqtt: { label: 'MQTT', enableKey: 'enableMqtt', portKey: 'mqttPort', standardPort: 1_883 },
  amqp: { label: 'AMQP', enableKey: 'enableAmqp', portKey: 'amqpPort', standardPort: 5_672 },
} as const

export type ProtocolName = keyof typeof optionalProtocols
export type ProtocolPorts = { readonly [Name in ProtocolName]?: number | undefined }

export const protocolNames = Object.keys(optionalProtocols).filter((name): name is ProtocolName =>
  Object.hasOwn(optionalProtocols, name),
)

/** The protocols that have a port, in the order of `protocolNames`. */
export const protocolPortsOf = (ports: ProtocolPorts): (readonly [name: ProtocolName, port: number])[] =>
  protocolNames.flatMap((name) => (ports[name] === undefined ? [] : [[name, ports[name]] as const]))
