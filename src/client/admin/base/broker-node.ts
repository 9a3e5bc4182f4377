/** What the admin client reports about one node. */

/** A broker node registered with the name servers. */
export interface BrokerNode {
  /** The name of the broker group. */
  readonly brokerName: string
  /** The name of the cluster. */
  readonly cluster: string
  /** 0 for the leader. */
  readonly brokerId: number
  /** The node's client address, as `host:port`. */
  readonly address: string
  /** Runtime information, or undefined if the request failed. */
  readonly runtime: ReadonlyMap<string, string> | undefined
  /** The error message if the runtime information could not be read. */
  readonly error: string | undefined
  /** The code of that error, for example `CLIENT_TIMEOUT`. */
  readonly errorCode?: string | undefined
  /** Response code if the node rejected the request, for example NO_PERMISSION (16). */
  readonly responseCode?: number | undefined
}
