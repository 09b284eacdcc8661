# Three servers and a worker. docs/containers.md says how to build the image and create the Secrets.
apiVersion: v1
kind: Service
metadata:
  name: servers
spec:
  clusterIP: None
  # Servers become ready only after they have found each other by this name.
  publishNotReadyAddresses: true
  selector: { app: mosaik-server }
  ports:
    - { name: mosaik, port: 4433, protocol: UDP }
---
# Give the role for the backups' bucket to this account, which only the servers use.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: server
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: server
spec:
  serviceName: servers
  # Change this only with deploy/scale, which first moves the servers' data, and updates this line.
  replicas: 3
  # At the first start, no server is ready before all three run.
  podManagementPolicy: Parallel
  # A restarted server is ready only once all servers are complete, so the update then stops the next one safely.
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels: { app: mosaik-server }
  template:
    metadata:
      labels: { app: mosaik-server }
    spec:
      serviceAccountName: server
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        # Otherwise each start would open the private data directory to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: mosaik-server }
      # As a second constraint, this would have no effect on nodes without a zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: mosaik-server }
      containers:
        - name: server
          image: localhost/mosaik:0.9.0
          imagePullPolicy: IfNotPresent
          args: [server, --network=shop, --node-name=$(POD), "--health=[::]:8080", "--metrics=[::]:9464"]
          env:
            - name: POD
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - { name: MOSAIK_PEERS, value: "servers:4433" }
            - { name: MOSAIK_CREDENTIALS_FILE, value: /credentials/creds }
            - { name: MOSAIK_PORT, value: "4433" }
            - { name: MOSAIK_ROLE, value: "server:3" }
            - { name: MOSAIK_DATA_DIR, value: /data/node }
            # Puts an object's copies into different zones, if Kubernetes gives a pod its node's zone.
            - name: MOSAIK_LOCATION
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
          # The backups' public key and location. The location also keeps empty servers from forming a new cluster.
          envFrom:
            - secretRef: { name: server-backup }
          ports:
            - { name: mosaik, containerPort: 4433, protocol: UDP }
            - { name: health, containerPort: 8080 }
            - { name: metrics, containerPort: 9464 }
          # Opening a large store takes time.
          startupProbe:
            httpGet: { path: /livez, port: health }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: health }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 2
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: credentials
          secret: { secretName: server-credentials }
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 16Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: servers
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: mosaik-server }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  replicas: 1
  selector:
    matchLabels: { app: mosaik-worker }
  template:
    metadata:
      labels: { app: mosaik-worker }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: worker
          image: localhost/mosaik:0.9.0
          imagePullPolicy: IfNotPresent
          args: [queue, work, --network=shop, jobs, --, cat]
          env:
            - { name: MOSAIK_PEERS, value: "servers:4433" }
            - { name: MOSAIK_CREDENTIALS_FILE, value: /credentials/creds }
          # Not a liveness probe, because it also fails while the servers are away.
          readinessProbe:
            exec:
              command: [mosaik, inspect, --check]
            # A node reports missing servers only after a few seconds.
            initialDelaySeconds: 12
            periodSeconds: 15
            timeoutSeconds: 10
          resources:
            requests: { cpu: 50m, memory: 64Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: credentials
          secret: { secretName: worker-credentials }
        - name: tmp
          emptyDir: {}
