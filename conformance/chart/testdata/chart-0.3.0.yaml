# SPDX-License-Identifier: Apache-2.0
# The StatefulSets that the chart 0.3.0 renders from values.yaml, for the release mq.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: mq
    app.kubernetes.io/name: rocketd
    rocketd/group: broker-a
  name: mq-broker-a
  namespace: default
spec:
  ordinals:
    start: 1
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: mq
      app.kubernetes.io/name: rocketd
      rocketd/group: broker-a
  serviceName: mq-broker-a
  template:
    metadata:
      annotations:
        rocketd/config: 7e53ccd49fb17c68373b5f39d9eebc33decb3debb6025a624517bf98bb25b6d5
      labels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/instance: mq
        app.kubernetes.io/name: rocketd
        rocketd/group: broker-a
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: broker
                  app.kubernetes.io/instance: mq
                  app.kubernetes.io/name: rocketd
                  rocketd/group: broker-a
              topologyKey: topology.kubernetes.io/zone
            weight: 50
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: broker
                  app.kubernetes.io/instance: mq
                  app.kubernetes.io/name: rocketd
                  rocketd/group: broker-a
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - sh
        - mqbroker
        - -c
        - /etc/rocketd/conf/broker.conf
        - --enable-proxy=false
        env:
        - name: HOME
          value: /home/rocketmq
        - name: NAMESRV_ADDR
          value: mq-namesrv-1.default.svc.cluster.local:9876;mq-namesrv-2.default.svc.cluster.local:9876
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: ROCKETD_BROKER_IP1
          value: $(POD_NAME).default.svc.cluster.local
        - name: ROCKETD_BROKER_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
        - name: ROCKETMQ_ACCESS_KEY
          value: admin
        - name: ROCKETMQ_SECRET_KEY
          valueFrom:
            secretKeyRef:
              key: admin-password
              name: mq-auth
        - name: INNER_PASSWORD
          valueFrom:
            secretKeyRef:
              key: inner-password
              name: mq-auth
        - name: ROCKETD_INNER_CLIENT_AUTHENTICATION_CREDENTIALS
          value: '{"accessKey":"inner","secretKey":"$(INNER_PASSWORD)"}'
        - name: ROCKETD_INIT_AUTHENTICATION_USER
          value: '{"username":"admin","password":"$(ROCKETMQ_SECRET_KEY)"}'
        image: rocketd:0.3.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
        name: broker
        ports:
        - containerPort: 10911
          name: remoting
        - containerPort: 5557
          name: http
        readinessProbe:
          httpGet:
            path: /readyz?sync
            port: http
          periodSeconds: 2
          timeoutSeconds: 5
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /home/rocketmq/logs
          name: logs
        - mountPath: /tmp
          name: tmp
        - mountPath: /etc/rocketd/conf
          name: conf
        - mountPath: /home/rocketmq/store
          name: data
          subPath: store
      enableServiceLinks: false
      imagePullSecrets: []
      securityContext:
        fsGroup: 3000
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        runAsUser: 3000
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 155
      volumes:
      - emptyDir: {}
        name: logs
      - emptyDir: {}
        name: tmp
      - configMap:
          name: mq-broker-a
        name: conf
  volumeClaimTemplates:
  - metadata:
      annotations:
        rocketd/clusterName: DefaultCluster
        rocketd/replicas: "3"
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: mq
    app.kubernetes.io/name: rocketd
    rocketd/group: broker-b
  name: mq-broker-b
  namespace: default
spec:
  ordinals:
    start: 1
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: mq
      app.kubernetes.io/name: rocketd
      rocketd/group: broker-b
  serviceName: mq-broker-b
  template:
    metadata:
      annotations:
        rocketd/config: bc6b7570a884abc775f73fa86b799086e3b053de828572657ee6be9a1df8bdc3
      labels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/instance: mq
        app.kubernetes.io/name: rocketd
        rocketd/group: broker-b
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: broker
                  app.kubernetes.io/instance: mq
                  app.kubernetes.io/name: rocketd
                  rocketd/group: broker-b
              topologyKey: topology.kubernetes.io/zone
            weight: 50
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: broker
                  app.kubernetes.io/instance: mq
                  app.kubernetes.io/name: rocketd
                  rocketd/group: broker-b
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - sh
        - mqbroker
        - -c
        - /etc/rocketd/conf/broker.conf
        - --enable-proxy=false
        env:
        - name: HOME
          value: /home/rocketmq
        - name: NAMESRV_ADDR
          value: mq-namesrv-1.default.svc.cluster.local:9876;mq-namesrv-2.default.svc.cluster.local:9876
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: ROCKETD_BROKER_IP1
          value: $(POD_NAME).default.svc.cluster.local
        - name: ROCKETMQ_ACCESS_KEY
          value: admin
        - name: ROCKETMQ_SECRET_KEY
          valueFrom:
            secretKeyRef:
              key: admin-password
              name: mq-auth
        - name: INNER_PASSWORD
          valueFrom:
            secretKeyRef:
              key: inner-password
              name: mq-auth
        - name: ROCKETD_INNER_CLIENT_AUTHENTICATION_CREDENTIALS
          value: '{"accessKey":"inner","secretKey":"$(INNER_PASSWORD)"}'
        - name: ROCKETD_INIT_AUTHENTICATION_USER
          value: '{"username":"admin","password":"$(ROCKETMQ_SECRET_KEY)"}'
        image: rocketd:0.3.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
        name: broker
        ports:
        - containerPort: 10911
          name: remoting
        - containerPort: 5557
          name: http
        readinessProbe:
          httpGet:
            path: /readyz?sync
            port: http
          periodSeconds: 2
          timeoutSeconds: 5
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /home/rocketmq/logs
          name: logs
        - mountPath: /tmp
          name: tmp
        - mountPath: /etc/rocketd/conf
          name: conf
        - mountPath: /home/rocketmq/store
          name: data
          subPath: store
      enableServiceLinks: false
      imagePullSecrets: []
      securityContext:
        fsGroup: 3000
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        runAsUser: 3000
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 155
      volumes:
      - emptyDir: {}
        name: logs
      - emptyDir: {}
        name: tmp
      - configMap:
          name: mq-broker-b
        name: conf
  volumeClaimTemplates:
  - metadata:
      annotations:
        rocketd/clusterName: DefaultCluster
        rocketd/replicas: "1"
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: nameserver
    app.kubernetes.io/instance: mq
    app.kubernetes.io/name: rocketd
  name: mq-namesrv
  namespace: default
spec:
  minReadySeconds: 5
  ordinals:
    start: 1
  podManagementPolicy: Parallel
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: nameserver
      app.kubernetes.io/instance: mq
      app.kubernetes.io/name: rocketd
  serviceName: mq-namesrv
  template:
    metadata:
      annotations:
        rocketd/config: 5538a11d2fea812fff733c7173f2a218375279ab6ca8c4689c7ac7d1059b1457
      labels:
        app.kubernetes.io/component: nameserver
        app.kubernetes.io/instance: mq
        app.kubernetes.io/name: rocketd
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: nameserver
                  app.kubernetes.io/instance: mq
                  app.kubernetes.io/name: rocketd
              topologyKey: topology.kubernetes.io/zone
            weight: 50
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: nameserver
                  app.kubernetes.io/instance: mq
                  app.kubernetes.io/name: rocketd
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - sh
        - mqnamesrv
        - -c
        - /etc/rocketd/conf/namesrv.conf
        env:
        - name: HOME
          value: /home/rocketmq
        - name: NAMESRV_ADDR
          value: mq-namesrv-1.default.svc.cluster.local:9876;mq-namesrv-2.default.svc.cluster.local:9876
        - name: ROCKETMQ_ACCESS_KEY
          value: admin
        - name: ROCKETMQ_SECRET_KEY
          valueFrom:
            secretKeyRef:
              key: admin-password
              name: mq-auth
        - name: INNER_PASSWORD
          valueFrom:
            secretKeyRef:
              key: inner-password
              name: mq-auth
        - name: ROCKETD_INNER_CLIENT_AUTHENTICATION_CREDENTIALS
          value: '{"accessKey":"inner","secretKey":"$(INNER_PASSWORD)"}'
        - name: ROCKETD_INIT_AUTHENTICATION_USER
          value: '{"username":"admin","password":"$(ROCKETMQ_SECRET_KEY)"}'
        image: rocketd:0.3.0
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            exec:
              command:
              - sleep
              - "5"
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
        name: nameserver
        ports:
        - containerPort: 9876
          name: remoting
        - containerPort: 5558
          name: http
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 2
          timeoutSeconds: 5
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 50m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          exec:
            command:
            - sh
            - -c
            - |
              # SPDX-License-Identifier: Apache-2.0
              # The startup probe of a NameServer; the argument is the clients' Service. Brokers register with an added NameServer only when
              # they restart, so it gets no clients until it knows as many Brokers as those that serve them. Any of them can become master.
              brokers_at() { mqadmin topicRoute -n "$$1:9876" -t SELF_TEST_TOPIC 2>/dev/null | grep -o ':10911"' | wc -l; }
              [ "$$(brokers_at 127.0.0.1)" -ge "$$(brokers_at "$$1")" ]
            - sh
            - mq-namesrv
          failureThreshold: 1200
          periodSeconds: 3
          timeoutSeconds: 30
        volumeMounts:
        - mountPath: /home/rocketmq/logs
          name: logs
        - mountPath: /tmp
          name: tmp
        - mountPath: /etc/rocketd/conf
          name: conf
        - mountPath: /home/rocketmq/namesrv
          name: data
          subPath: namesrv
      enableServiceLinks: false
      imagePullSecrets: []
      securityContext:
        fsGroup: 3000
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        runAsUser: 3000
        seccompProfile:
          type: RuntimeDefault
      volumes:
      - emptyDir: {}
        name: logs
      - emptyDir: {}
        name: tmp
      - configMap:
          name: mq-namesrv
        name: conf
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 1Gi
