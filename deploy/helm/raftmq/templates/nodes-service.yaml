# Gives every broker node and name server a DNS name.
apiVersion: v1
kind: Service
metadata:
  {{- include "raftmq.metadata" (dict "root" $ "name" "nodes") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "raftmq.selector" (dict "root" $) | nindent 4 }}
