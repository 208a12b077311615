# Schemas of marathon.yaml. ../reference/apps.md explains the fields.
App:
  type: object
  properties:
    id: {type: string}
    cmd: {type: string}
    args: {type: array, items: {type: string}}
    cpus: {type: number}
    mem: {type: number}
    disk: {type: number}
    gpus: {type: integer}
    instances: {type: integer}
    user: {type: string}
    role: {type: string}
    executor: {type: string}
    executorResources: {$ref: '#/Resources'}
    resourceLimits: {type: object, additionalProperties: {anyOf: [{type: number}, {enum: [unlimited]}]}}
    env: {$ref: '#/Variables'}
    secrets: {$ref: '#/Secrets'}
    labels: {type: object, additionalProperties: {type: string}}
    constraints: {type: array, items: {type: array, items: {type: string}}}
    acceptedResourceRoles: {type: array, items: {type: string}}
    dependencies: {type: array, items: {type: string}}
    fetch: {type: array, items: {$ref: '#/Fetch'}}
    uris: {type: array, items: {type: string}}
    backoffSeconds: {type: number}
    backoffFactor: {type: number}
    maxLaunchDelaySeconds: {type: number}
    upgradeStrategy: {$ref: '#/UpgradeStrategy'}
    rollout: {$ref: '#/Rollout'}
    replaceLabels: {type: boolean, description: "Only in requests: also remove the labels of Meros that `labels` lacks"}
    routes: {type: array, items: {$ref: '#/Rule'}}
    autoscale: {anyOf: [{type: boolean}, {$ref: '#/Autoscale'}]}
    global: {type: boolean}
    ordered: {anyOf: [{type: boolean}, {$ref: '#/Ordered'}]}
    placement: {$ref: '#/Placement'}
    disruptionBudget: {$ref: '#/DisruptionBudget'}
    priorityClass: {type: string, pattern: '^[a-z0-9-]{0,63}$'}
    portDefinitions:
      type: array
      items:
        type: object
        properties:
          port: {type: integer}
          name: {type: string}
          protocol: {type: string}
          labels: {type: object, additionalProperties: {type: string}}
    ports: {type: array, items: {type: integer}}
    requirePorts: {type: boolean}
    networks: {type: array, items: {$ref: '#/Network'}}
    ipAddress: {type: object}
    container: {$ref: '#/Container'}
    healthChecks: {type: array, items: {$ref: '#/HealthCheck'}}
    readinessChecks: {type: array, items: {$ref: '#/ReadinessCheck'}}
    check: {$ref: '#/Check'}
    residency: {type: object}
    taskKillGracePeriodSeconds: {type: integer}
    unreachableStrategy: {$ref: '#/UnreachableStrategy'}
    killSelection: {$ref: '#/KillSelection'}
    tty: {type: boolean}
    version: {type: string}
    versionInfo: {type: object, properties: {lastScalingAt: {type: string}, lastConfigChangeAt: {type: string}}}
Container:
  type: object
  properties:
    type: {enum: [DOCKER, MESOS]}
    docker:
      type: object
      required: [image]
      properties:
        image: {type: string}
        forcePullImage: {type: boolean}
        pullConfig: {$ref: '#/SecretName'}
        privileged: {type: boolean}
        parameters:
          type: array
          items: {type: object, properties: {key: {type: string}, value: {type: string}}}
        network: {enum: [HOST, BRIDGE, USER]}
        portMappings: {type: array, items: {$ref: '#/PortMapping'}}
    portMappings: {type: array, items: {$ref: '#/PortMapping'}}
    volumes: {type: array, items: {$ref: '#/Volume'}}
    linuxInfo: {$ref: '#/LinuxInfo'}
Variables: {type: object, additionalProperties: {anyOf: [{type: string}, {$ref: '#/SecretName'}]}}
SecretName: {type: object, required: [secret], properties: {secret: {type: string, description: One of secrets}}}
Secrets:
  type: object
  additionalProperties: {type: object, required: [source], properties: {source: {type: string}, key: {type: string}}}
LinuxInfo:
  type: object
  properties:
    ipcInfo: {type: object, properties: {mode: {enum: [PRIVATE, SHARE_PARENT]}, shmSize: {type: integer}}}
    seccomp: {type: object, properties: {profileName: {type: string}, unconfined: {type: boolean}}}
PortMapping:
  type: object
  properties:
    containerPort: {type: integer}
    hostPort: {type: integer}
    servicePort: {type: integer}
    name: {type: string}
    protocol: {type: string}
    labels: {type: object, additionalProperties: {type: string}}
    networkNames: {type: array, items: {type: string}}
Network:
  type: object
  properties:
    mode: {enum: [host, container, container/bridge, container/auto]}
    name: {type: string}
    labels: {type: object, additionalProperties: {type: string}}
Volume:
  type: object
  required: [containerPath]
  properties:
    containerPath: {type: string}
    mode: {enum: [RO, RW]}
    hostPath: {type: string}
    secret: {type: string, description: One of secrets}
    persistent: {$ref: '#/PersistentVolume'}
    external: {$ref: '#/ExternalVolume'}
ExternalVolume:
  type: object
  properties:
    name: {type: string}
    provider: {type: string, description: '`meros` for a volume of the cluster, `dvdi` for one of a Docker volume driver, `csi` for existing storage of a CSI driver'}
    size: {type: integer, description: 'With `dvdi` in a container of type MESOS: the option `size` of the driver'}
    options: {type: object, additionalProperties: true, description: 'Strings; with `csi` also objects'}
    shared: {type: boolean, description: 'With `meros`: all numbers of an ordered app use one volume'}
PersistentVolume:
  type: object
  required: [size]
  properties:
    size: {type: integer}
    maxSize: {type: integer}
    type: {enum: [root, path, mount]}
    constraints: {type: array, items: {type: array, items: {type: string}}}
HealthCheck:
  type: object
  properties:
    protocol: {enum: [HTTP, HTTPS, TCP, MESOS_HTTP, MESOS_HTTPS, MESOS_TCP, COMMAND]}
    path: {type: string}
    port: {type: integer}
    portIndex: {type: integer}
    command:
      type: object
      properties:
        value: {type: string}
        shell: {type: boolean, description: 'With false, the words of `value` are a program and its arguments. Only in Meros.'}
    ipProtocol: {enum: [IPv4, IPv6]}
    delaySeconds: {type: integer}
    gracePeriodSeconds: {type: integer}
    intervalSeconds: {type: integer}
    timeoutSeconds: {type: integer}
    maxConsecutiveFailures: {type: integer}
    ignoreHttp1xx: {type: boolean}
ReadinessCheck:
  type: object
  properties:
    name: {type: string}
    protocol: {enum: [HTTP, HTTPS]}
    path: {type: string}
    portName: {type: string}
    intervalSeconds: {type: integer}
    timeoutSeconds: {type: integer}
    httpStatusCodesForReady: {type: array, items: {type: integer}}
    preserveLastResponse: {type: boolean}
Check:
  type: object
  properties:
    http:
      type: object
      properties:
        port: {type: integer}
        portIndex: {type: integer}
        endpoint: {type: string}
        path: {type: string}
    tcp:
      type: object
      properties:
        port: {type: integer}
        portIndex: {type: integer}
        endpoint: {type: string}
    exec: {$ref: '#/Exec'}
    delaySeconds: {type: integer}
    intervalSeconds: {type: integer}
    timeoutSeconds: {type: integer}
Exec:
  type: object
  properties:
    overrideEntrypoint: {type: boolean}
    command:
      type: object
      properties:
        shell: {type: string}
        argv: {type: array, items: {type: string}}
Fetch:
  type: object
  required: [uri]
  properties:
    uri: {type: string}
    extract: {type: boolean}
    executable: {type: boolean}
    cache: {type: boolean}
    destPath: {type: string}
Resources:
  type: object
  properties:
    cpus: {type: number}
    mem: {type: number}
    disk: {type: number}
    gpus: {type: integer}
UpgradeStrategy:
  type: object
  properties:
    minimumHealthCapacity: {type: number}
    maximumOverCapacity: {type: number}
Rollout:
  type: object
  properties:
    progressDeadline: {anyOf: [{type: number}, {type: string}]}
    maxFailureRatio: {type: number}
    onFailure: {enum: [pause, rollback]}
    delay: {anyOf: [{type: number}, {type: string}]}
    parallelism: {type: integer}
    steps: {type: array, items: {anyOf: [{type: number}, {type: string}]}}
    trafficPercent: {anyOf: [{type: integer}, {type: array, items: {type: integer}}]}
    maxErrorRatio: {type: number}
    minRequests: {type: integer}
    blueGreen: {type: boolean}
    rollback:
      type: object
      properties:
        progressDeadline: {anyOf: [{type: number}, {type: string}]}
        maxFailureRatio: {type: number}
        delay: {anyOf: [{type: number}, {type: string}]}
        parallelism: {type: integer}
        order: {enum: [stop-first, start-first]}
Rule:
  type: object
  required: [domains]
  properties:
    domains: {type: array, items: {type: string}}
    paths: {type: array, items: {type: string}}
    groups: {type: array, items: {type: string}}
    allow: {type: array, items: {type: string}}
    portName: {type: string}
    stripPrefix: {type: string}
    locationPrefix: {type: string}
    redirectRoot: {type: string}
    portIndex: {type: integer}
    priority: {type: integer}
    maxBodyBytes: {type: integer}
    maxRequestsPerSecond: {type: integer}
    timeoutSeconds: {type: integer}
    partialSegments: {type: boolean}
    ignoreCase: {type: boolean}
    http2: {type: boolean}
    redirectToHttps: {type: boolean}
    hsts: {type: boolean}
    sticky: {type: boolean}
    redirectTo: {type: string}
    requestHeaders: {type: object, additionalProperties: {type: string}}
    responseHeaders: {type: object, additionalProperties: {type: string}}
    compress: {type: boolean}
    maintenance: {type: boolean}
    maintenancePage: {type: string}
    errorPage: {type: string}
    login:
      type: object
      properties:
        users: {type: array, items: {type: string}}
        secret: {type: string}
        hashes: {type: array, items: {type: string}}
        realm: {type: string}
        app: {type: string}
        path: {type: string}
        headers: {type: array, items: {type: string}}
Autoscale:
  type: object
  properties:
    min: {type: integer}
    max: {type: integer}
    cpuPercent: {type: number}
    memoryPercent: {type: number}
    requestsPerSecond: {type: number}
    prometheus: {type: object, required: [query], properties: {query: {type: string}, targetPerInstance: {type: number}, target: {type: number}}}
    idleSeconds: {type: integer}
    scaleUp: {$ref: '#/ScalingRules'}
    scaleDown: {$ref: '#/ScalingRules'}
ScalingRules:
  type: object
  properties:
    tolerance: {type: number}
    stabilizationWindowSeconds: {type: integer}
    selectPolicy: {enum: [Max, Min, Disabled]}
    policies:
      type: array
      items: {type: object, properties: {type: {enum: [Instances, Pods, Percent]}, value: {type: integer}, periodSeconds: {type: integer}}}
Placement:
  type: object
  properties:
    strategy: {enum: [spread, pack]}
    rebalance: {type: boolean}
    affinity: {type: array, items: {$ref: '#/Affinity'}}
    antiAffinity: {type: array, items: {$ref: '#/Affinity'}}
Affinity:
  anyOf:
  - type: string
  - type: object
    required: [app]
    properties:
      app: {type: string}
      field: {type: string}
      required: {type: boolean}
DisruptionBudget:
  type: object
  properties:
    minAvailable: {anyOf: [{type: integer}, {type: string}]}
    maxUnavailable: {anyOf: [{type: integer}, {type: string}]}
UnreachableStrategy:
  anyOf:
  - enum: [disabled]
  - type: object
    properties:
      inactiveAfterSeconds: {type: integer}
      expungeAfterSeconds: {type: integer}
KillSelection: {enum: [YOUNGEST_FIRST, OLDEST_FIRST]}
Group:
  type: object
  properties:
    id: {type: string}
    apps: {type: array, items: {$ref: '#/AppStatus'}}
    pods: {type: array, items: {anyOf: [{$ref: '#/Pod'}, {$ref: '#/PodStatus'}]}}
    groups: {type: array, items: {$ref: '#/Group'}}
    dependencies: {type: array, items: {type: string}}
    enforceRole: {type: boolean}
    scaleBy: {type: number}
    version: {type: string}
Pod:
  type: object
  required: [id, containers]
  properties:
    id: {type: string}
    containers: {type: array, items: {$ref: '#/PodContainer'}}
    user: {type: string}
    role: {type: string}
    labels: {type: object, additionalProperties: {type: string}}
    replaceLabels: {type: boolean, description: As for apps}
    environment: {$ref: '#/Variables'}
    secrets: {$ref: '#/Secrets'}
    networks: {type: array, items: {$ref: '#/Network'}}
    volumes:
      type: array
      items:
        type: object
        properties:
          name: {type: string}
          host: {type: string}
          secret: {type: string}
          persistent: {$ref: '#/PersistentVolume'}
          external: {$ref: '#/ExternalVolume'}
    placement: {$ref: '#/Placement'}
    disruptionBudget: {$ref: '#/DisruptionBudget'}
    scaling: {type: object, properties: {kind: {enum: [fixed]}, instances: {type: integer}, suspend: {type: boolean}}}
    scheduling:
      type: object
      properties:
        backoff:
          type: object
          properties:
            backoff: {type: number}
            backoffFactor: {type: number}
            maxLaunchDelay: {type: number}
        upgrade: {$ref: '#/UpgradeStrategy'}
        placement:
          type: object
          properties:
            constraints:
              type: array
              items:
                type: object
                properties:
                  fieldName: {type: string}
                  operator: {type: string}
                  value: {type: string}
            acceptedResourceRoles: {type: array, items: {type: string}}
        killSelection: {$ref: '#/KillSelection'}
        unreachableStrategy: {$ref: '#/UnreachableStrategy'}
    executorResources: {$ref: '#/Resources'}
    version: {type: string}
    linuxInfo: {$ref: '#/LinuxInfo'}
    legacySharedCgroups: {type: boolean}
PodContainer:
  type: object
  required: [name, resources]
  properties:
    image: {type: object, properties: {kind: {enum: [DOCKER]}, id: {type: string}, forcePull: {type: boolean}, pullConfig: {$ref: '#/SecretName'}}}
    resourceLimits: {type: object, additionalProperties: {anyOf: [{type: number}, {enum: [unlimited]}]}}
    linuxInfo: {$ref: '#/LinuxInfo'}
    tty: {type: boolean}
    name: {type: string}
    resources: {$ref: '#/Resources'}
    exec: {$ref: '#/Exec'}
    user: {type: string}
    labels: {type: object, additionalProperties: {type: string}}
    environment: {$ref: '#/Variables'}
    endpoints:
      type: array
      items:
        type: object
        properties:
          name: {type: string}
          hostPort: {type: integer}
          containerPort: {type: integer}
          networkNames: {type: array, items: {type: string}}
          protocol: {type: array, items: {type: string}}
          labels: {type: object, additionalProperties: {type: string}}
    healthCheck:
      allOf:
      - {$ref: '#/Check'}
      - type: object
        properties:
          gracePeriodSeconds: {type: integer}
          maxConsecutiveFailures: {type: integer}
    check: {$ref: '#/Check'}
    volumeMounts:
      type: array
      items:
        type: object
        properties:
          name: {type: string}
          mountPath: {type: string}
          readOnly: {type: boolean}
    artifacts: {type: array, items: {$ref: '#/Fetch'}}
    lifecycle: {type: object, properties: {killGracePeriodSeconds: {type: number}}}
AppStatus:
  allOf:
  - {$ref: '#/App'}
  - type: object
    properties:
      tasksStaged: {type: integer}
      tasksRunning: {type: integer}
      tasksHealthy: {type: integer}
      tasksUnhealthy: {type: integer}
      tasksCompleted: {type: integer, description: Instances that have exited with 0. Only for an app with a restart policy; for a Compose service only if there are any.}
      tasksGivenUp: {type: integer, description: Instances that stay ended after a failure. Only for an app with a restart policy; for a Compose service only if there are any.}
      progress: {$ref: '#/Progress'}
      deployments: {type: array, items: {type: object, properties: {id: {type: string}}}}
      tasks: {type: array, items: {$ref: '#/Task'}}
      lastTaskFailure:
        type: object
        properties:
          taskId: {type: string}
          host: {type: string}
          state: {type: string}
          message: {type: string}
          timestamp: {type: string}
          version: {type: string}
      tasksStats: {type: object}
      readinessCheckResults: {type: array, items: {type: object}}
Ordered:
  type: object
  properties:
    parallel: {type: boolean}
    partition: {type: integer}
    volumesOnScaleDown: {enum: [keep, delete]}
    beforeStop:
      type: object
      properties:
        cmd: {type: string}
        args: {type: array, items: {type: string}}
        timeoutSeconds: {type: integer}
Task:
  type: object
  required: [id, appId]
  properties:
    id: {type: string}
    appId: {type: string}
    number: {type: integer, description: In an ordered app. Only with embed=numbers}
    host: {type: string}
    slaveId: {type: string}
    state: {type: string}
    role: {type: string}
    ports: {type: array, items: {type: integer}}
    servicePorts: {type: array, items: {type: integer}}
    ipAddresses:
      type: array
      items: {type: object, properties: {ipAddress: {type: string}, protocol: {type: string}}}
    stagedAt: {type: string}
    startedAt: {type: string}
    version: {type: string}
    healthPending: {type: boolean, description: The check of the task's image has no result yet. Only in Meros.}
    healthCheckResults:
      type: array
      items: {type: object, properties: {alive: {type: boolean}, consecutiveFailures: {type: integer}}}
Tasks: {type: object, required: [tasks], properties: {tasks: {type: array, items: {$ref: '#/Task'}}}}
PodStatus:
  type: object
  required: [id]
  properties:
    id: {type: string}
    spec: {$ref: '#/Pod'}
    status: {type: string}
    statusSince: {type: string}
    instances: {type: array, items: {$ref: '#/PodInstance'}}
PodInstance:
  type: object
  required: [id]
  properties:
    id: {type: string}
    status: {type: string}
    agentHostname: {type: string}
    agentId: {type: string}
    containers:
      type: array
      items:
        type: object
        properties:
          name: {type: string}
          status: {type: string}
          containerId: {type: string}
KilledInstance:
  type: object
  required: [instanceId]
  properties:
    instanceId: {type: string}
    agentInfo: {type: object, properties: {agentId: {type: string}, host: {type: string}}}
Started:
  type: object
  required: [deploymentId, version]
  properties:
    deploymentId: {type: string}
    version: {type: string}
Step:
  type: object
  properties:
    actions:
      type: array
      items:
        type: object
        properties:
          action: {type: string}
          app: {type: string}
          pod: {type: string}
Deployment:
  type: object
  required: [id]
  properties:
    id: {type: string}
    version: {type: string}
    affectedApps: {type: array, items: {type: string}}
    affectedPods: {type: array, items: {type: string}}
    steps: {type: array, items: {$ref: '#/Step'}}
    currentActions:
      type: array
      items:
        type: object
        properties:
          action: {type: string}
          app: {type: string}
          pod: {type: string}
    currentStep: {type: integer}
    totalSteps: {type: integer}
    progress: {type: array, items: {$ref: '#/Progress'}}
    paused:
      type: array
      items:
        type: object
        properties:
          app: {type: string}
          failure: {type: string}
          newTasks: {type: array, items: {$ref: '#/Task'}}
    removedVolumes:
      description: What is deleted when the deployment ends or is stopped. Only with embed=removedVolumes
      type: array
      items:
        type: object
        properties:
          app: {type: string}
          containerPath: {type: string}
          size: {type: integer}
Progress:
  type: object
  description: How far an update is. Only with embed=progress
  properties:
    app: {type: string}
    updated: {type: integer}
    instances: {type: integer}
QueueItem:
  type: object
  required: [count]
  properties:
    app: {$ref: '#/App'}
    pod: {$ref: '#/Pod'}
    count: {type: integer}
    role: {type: string}
    since: {type: string}
    delay: {type: object, properties: {timeLeftSeconds: {type: integer}, overdue: {type: boolean}}}
    processedOffersSummary: {type: object}
    blockers:
      description: With `embed=blockers`
      type: array
      items:
        type: object
        properties:
          reason: {enum: [volume, namedVolume, full, outdated, backoff, affinity, unsupported, secret, openPort, restored, database, space]}
          everywhere: {type: boolean, description: No agent can run its tasks}
          message: {type: string}
          agentId: {type: string}
          hostname: {type: string}
          volume: {type: string}
          appId: {type: string}
    lastUnusedOffers:
      type: array
      items:
        type: object
        properties:
          offer: {type: object}
          reason: {type: array, items: {type: string}}
          timestamp: {type: string}
Error:
  type: object
  required: [message]
  properties:
    message: {type: string}
    details:
      anyOf:
      - {type: string}
      - type: array
        items:
          type: object
          properties:
            path: {type: string}
            errors: {type: array, items: {type: string}}
            hint: {type: string}
    deployments: {type: array, items: {type: object, properties: {id: {type: string}}}}
Preview:
  type: object
  required: [changes]
  properties:
    changes:
      type: array
      items:
        type: object
        required: [id, action, diff]
        properties:
          id: {type: string}
          action: {enum: [create, update, remove]}
          diff: {type: string}
          missing: {type: string, description: "Names a secret or config that it needs, and that doesn't exist"}
