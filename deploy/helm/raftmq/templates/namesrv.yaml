{{ include "raftmq.workload" (dict "root" $ "name" "namesrv" "values" .Values.namesrv "args" (list "namesrv") "config" (dict) "ports" (dict "remoting" 9876)) }}
