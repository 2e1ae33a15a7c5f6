# Three nodes that hold shards and take clients. docs/operate/kubernetes.md says what is to be there first, and why it is so.
apiVersion: v1
kind: Service
metadata:
  name: heronry-peers
spec:
  clusterIP: None
  # Nodes have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: heronry }
  ports:
    - { name: peer, port: 5269 }
---
# Clients come here, and reach only nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: heronry
spec:
  type: LoadBalancer
  selector: { app: heronry }
  ports:
    - { name: c2s, port: 5222 }
    - { name: c2s-tls, port: 5223 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: heronry
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: heronry }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: heronry
spec:
  serviceName: heronry-peers
  replicas: 3
  # All at once: the first is ready only when there is a cluster, and that takes all three.
  podManagementPolicy: Parallel
  # A node that has been restarted gets what it missed before the next one goes.
  minReadySeconds: 15
  selector:
    matchLabels: { app: heronry }
  template:
    metadata:
      labels: { app: heronry }
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 5222
        runAsGroup: 5222
        fsGroup: 5222
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Or a host that takes no pods, such as a control plane, counts as one with none, and no other may have two.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: heronry }
      containers:
        - name: heronry
          image: heronry:latest
          args: [run]
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: HERONRY_DOMAINS
              value: "example.org"
            - name: HERONRY_STORAGE__DATA
              value: "/data/heronry"
            - name: HERONRY_ADMIN__LISTEN
              value: "0.0.0.0:5280"
            - name: HERONRY_PEER__LISTEN
              value: "0.0.0.0:5269"
            - name: HERONRY_PEER__ADVERTISE
              value: "$(POD_NAME).heronry-peers:5269"
            - name: HERONRY_PEER__SEEDS
              value: "heronry-0.heronry-peers:5269,heronry-1.heronry-peers:5269,heronry-2.heronry-peers:5269"
            - name: HERONRY_PEER__BOOTSTRAP
              value: "3"
            - name: HERONRY_PEER__CERTIFICATE
              value: "/peer/tls.crt"
            - name: HERONRY_PEER__KEY
              value: "/peer/tls.key"
            - name: HERONRY_PEER__CA
              value: "/peer/ca.crt"
            - name: HERONRY_TLS__CERTIFICATE
              value: "/tls/tls.crt"
            - name: HERONRY_TLS__KEY
              value: "/tls/tls.key"
          ports:
            - { name: c2s, containerPort: 5222 }
            - { name: c2s-tls, containerPort: 5223 }
            - { name: peer, containerPort: 5269 }
            - { name: admin, containerPort: 5280 }
          # A large store may take a while to open; until then nothing answers.
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: peer, mountPath: /peer, readOnly: true }
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - name: peer
          secret: { secretName: heronry-peer, defaultMode: 0440 }
        - name: tls
          secret: { secretName: heronry-tls, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
