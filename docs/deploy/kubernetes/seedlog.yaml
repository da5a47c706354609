# Three brokers with TLS, a login and ACLs. docs/deployment.md says how to install, update and scale them.
apiVersion: v1
kind: Service
metadata:
  name: seedlog
  labels:
    app.kubernetes.io/name: seedlog
spec:
  clusterIP: None
  # A pod becomes ready only after it has reached its peers by these names.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: seedlog
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: peers, port: 9093, targetPort: peers}
    - {name: metrics, port: 9094, targetPort: metrics}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: seedlog
  labels:
    app.kubernetes.io/name: seedlog
spec:
  # Three voters, and three replicas with a min ISR of two, can each spare one.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: seedlog
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: seedlog
  labels:
    app.kubernetes.io/name: seedlog
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: seedlog
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: kafka}]
    - ports: [{port: peers}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: seedlog
    # The metrics have no login. Name the namespace of your Prometheus here. The kubelet's probes always pass.
    - ports: [{port: metrics}]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: seedlog
  labels:
    app.kubernetes.io/name: seedlog
spec:
  serviceName: seedlog
  replicas: 3
  # With OrderedReady, the first pod would wait for voters that are never started. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Gives the clients time to find the restarted broker before the next one stops. Many versions of Kubernetes ignore
  # this under Parallel; the readiness probe still holds the update back.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: seedlog
  template:
    metadata:
      labels:
        app.kubernetes.io/name: seedlog
    spec:
      # Longer than --stop-max-seconds, which is 25.
      terminationGracePeriodSeconds: 30
      # The links would be variables named SEEDLOG_*, which the broker reads as its configuration.
      enableServiceLinks: false
      automountServiceAccountToken: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: seedlog
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Otherwise the kubelet visits every segment at each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: seedlog
          image: registry.example.com/seedlog:0.1.0
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: seedlog.$(NAMESPACE).svc
            # For the commands of `kubectl exec`.
            - name: SEEDLOG_BOOTSTRAP
              value: $(POD).$(DOMAIN):9092
            - name: SEEDLOG_COMMAND_CONFIG
              value: /keys/admin.properties
          args:
            - start
            # The pod seedlog-2 is node 2.
            - --node-id=$(POD)
            - --cluster-id=seedlog
            - --cluster-key-file=/keys/cluster.key
            # Leave this list as it is when you scale. Further pods join as observers.
            - --voters=0@seedlog-0.$(DOMAIN):9093,1@seedlog-1.$(DOMAIN):9093,2@seedlog-2.$(DOMAIN):9093
            - --peer-listen=0.0.0.0:9093
            - --peer-advertise=$(POD).$(DOMAIN):9093
            - --peer-tls=required
            - --listener=secure://0.0.0.0:9092?advertise=$(POD).$(DOMAIN):9092&tls&sasl=SCRAM-SHA-512
            - --tls-cert=/keys/broker.pem
            - --tls-key=/keys/broker.key
            - --bootstrap-user=admin
            - --bootstrap-password-file=/keys/admin.password
            - "--metrics-host=0.0.0.0"
            # Keeps the names of topics and groups off that port. Remove it if your network enforces the NetworkPolicy.
            - --metrics-detail=broker
            - --metrics-port=9094
            - --data=/data
            # The kubelet starts no container before its volume is mounted, so an empty directory is a new volume.
            - --format-if-empty
            # Match the CPU request before the first start. The default is one shard for each core of the host.
            - --shards=2
            - --log-format=json
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peers, containerPort: 9093}
            - {name: metrics, containerPort: 9094}
          # The probes that kill read /livez, which passes while the node recovers or waits for its peers. The port
          # opens after the migration of an older data directory, which may take up to an hour here.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # An update and the disruption budget let the next pod stop once this one is ready. So ready means in sync.
          readinessProbe:
            httpGet: {path: /readyz/in-sync, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # No CPU limit: a throttled broker delays every commit that waits for it.
          resources:
            requests: {cpu: "2", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: keys, mountPath: /keys, readOnly: true}
      volumes:
        - name: keys
          secret:
            secretName: seedlog-keys
            # 0440 in octal.
            defaultMode: 288
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
