# The exchange of examples/exchange on a cluster of three nodes: run `kubectl apply -f exchange.yaml`, then
# `kubectl --namespace exchange get seq,sms`. Its web page is at port 30080 of each Kubernetes node; log in with demo-3.
apiVersion: v1
kind: Namespace
metadata:
  name: exchange
  labels:
    # Members use the network and the disk of their Kubernetes node.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: sequencer.dev/v1alpha1
kind: SequencerCluster
metadata:
  name: main
  namespace: exchange
spec:
  image: localhost/sequencer-node:dev
  # Replicas read the log in the folder of the member beside them, and that member sees at once when a gateway dies.
  storage: {type: Host}
  # Another gateway takes over four election timeouts after the last heartbeat of the active one.
  consensus: {heartbeatMs: 50, electionTimeoutMs: 500}
---
# Holds money and lots for every order, and books every trade.
apiVersion: sequencer.dev/v1alpha1
kind: StateMachineService
metadata:
  name: risk
  namespace: exchange
spec:
  clusterRef: main
  image: localhost/sequencer-exchange:dev
  entrypoints: ["exchange.risk:Risk"]
  # Small enough that a new version fits beside this one on three small Kubernetes nodes.
  resources: {cpu: 300m}
  # Orders, cancels and the other commands, and the query for an account: see examples/exchange/exchange/wire.py.
  clientSchemas: [2001, 2002, 2003, 2004, 2005, 2007, 2031, 2032, 2033, 2034, 2035]
---
# Matches orders by price-time priority. Market data runs in the same process and reads the books directly.
apiVersion: sequencer.dev/v1alpha1
kind: StateMachineService
metadata:
  name: matching
  namespace: exchange
spec:
  clusterRef: main
  image: localhost/sequencer-exchange:dev
  entrypoints: ["exchange.matching:Matching", "exchange.market_data:MarketData"]
  clientSchemas: [2006]
---
# WebSocket gateway with a web page. One replica is active, and port 30080 of each Kubernetes node routes to it.
apiVersion: sequencer.dev/v1alpha1
kind: StateMachineService
metadata:
  name: websocket
  namespace: exchange
spec:
  clusterRef: main
  kind: Gateway
  image: localhost/sequencer-exchange:dev
  entrypoints: ["exchange.ws.gateway:WsGateway"]
  network: {port: 8080, type: NodePort, nodePort: 30080}
  config: |
    host = "0.0.0.0"
    port = 8080

    # Accounts by the SHA-256 of their tokens, here demo-1 to demo-4. Replace these public tokens in production.
    [tokens]
    "6b01c344dbe5827bec3e711f9debb1e0cf4bf98478461b140c813fb873f88591" = 1
    "c4b887415867511379218b2aeb2e7daf360eb7adb33f74608f348288aa9eb18a" = 2
    "85961c6be2cfc730781518508f58b9cdcf0d9e177de0fb2910a31c3c73e4d0ef" = 3
    "9c10e84ca14bf15c2d6765040f20719d1615aa685557e63dea4b766825ecd0ef" = 4
---
# Opens one instrument and funds four accounts. Each command enters the log once, even if the job runs again.
apiVersion: batch/v1
kind: Job
metadata:
  name: opening
  namespace: exchange
spec:
  backoffLimit: 20
  template:
    spec:
      restartPolicy: OnFailure
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: opening
        image: localhost/sequencer-exchange:dev
        command: [python, -m, exchange.opening]
        env:
        - {name: SEQUENCER_TLS_DIR, value: /etc/sequencer-tls}
        - name: SEQUENCER_CLUSTER
          valueFrom: {configMapKeyRef: {name: main-members, key: cluster}}
        - name: SEQUENCER_ADDRESSES
          valueFrom: {configMapKeyRef: {name: main-members, key: addresses}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: tls, mountPath: /etc/sequencer-tls, readOnly: true}
      volumes:
      - name: tls
        secret: {secretName: main-tls-clients, defaultMode: 0440}
