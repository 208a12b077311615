openapi: 3.1.0
info: {title: Marathon's API in Meros, version: 0.3.0, description: 'Apps, groups, pods and their deployments. Ids in paths may contain slashes.'}
servers:
- {url: 'http://127.0.0.1:8080'}
security:
- {}
- {basic: []}
paths:
  /v2/apps:
    get:
      operationId: listApps
      summary: List apps
      parameters:
      - {$ref: '#/components/parameters/embed'}
      - {$ref: '#/components/parameters/cmd'}
      - {$ref: '#/components/parameters/id'}
      - {$ref: '#/components/parameters/label'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [apps]
                properties:
                  apps: {type: array, items: {$ref: marathon-definitions.yaml#/AppStatus}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: createApp
      summary: Create an app
      requestBody:
        content: {application/json: {schema: {$ref: marathon-definitions.yaml#/App}}}
      responses:
        '201': {description: Created, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/AppStatus}}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: putApps
      summary: Create or change several apps
      parameters:
      - {$ref: '#/components/parameters/force'}
      - {$ref: '#/components/parameters/partialUpdate'}
      requestBody:
        content: {application/json: {schema: {type: array, items: {$ref: marathon-definitions.yaml#/App}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      operationId: patchApps
      summary: Change several apps
      parameters:
      - {$ref: '#/components/parameters/force'}
      requestBody:
        content: {application/json: {schema: {type: array, items: {$ref: marathon-definitions.yaml#/App}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/apps/{app}:
    parameters:
    - {$ref: '#/components/parameters/app'}
    get:
      operationId: getApp
      summary: Show an app
      parameters:
      - {$ref: '#/components/parameters/embed'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [app], properties: {app: {$ref: marathon-definitions.yaml#/AppStatus}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: putApp
      summary: Create or change an app, or return to a version
      parameters:
      - {$ref: '#/components/parameters/force'}
      - {$ref: '#/components/parameters/partialUpdate'}
      requestBody:
        content: {application/json: {schema: {$ref: marathon-definitions.yaml#/App}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        '201': {description: Created, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      operationId: patchApp
      summary: Change an app
      parameters:
      - {$ref: '#/components/parameters/force'}
      requestBody:
        content: {application/json: {schema: {$ref: marathon-definitions.yaml#/App}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deleteApp
      summary: Delete an app and its persistent volumes
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/apps/{app}/restart:
    parameters:
    - {$ref: '#/components/parameters/app'}
    post:
      operationId: restartApp
      summary: Replace all instances
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/apps/{app}/rebalance:
    parameters:
    - {$ref: '#/components/parameters/app'}
    post:
      operationId: rebalanceApp
      summary: Spread the instances over the agents (only in Meros)
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/apps/{app}/tasks:
    parameters:
    - {$ref: '#/components/parameters/app'}
    get:
      operationId: listAppTasks
      summary: List an app's tasks
      parameters:
      - name: state
        in: query
        description: Only in Meros. Adds the last task of each instance that has state and no task, so that it can be wiped
        schema: {type: boolean}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Tasks}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: killAppTasks
      summary: Kill an app's tasks
      parameters:
      - {$ref: '#/components/parameters/host'}
      - {$ref: '#/components/parameters/scale'}
      - {$ref: '#/components/parameters/wipe'}
      - {$ref: '#/components/parameters/force'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {anyOf: [{$ref: marathon-definitions.yaml#/Tasks}, {$ref: marathon-definitions.yaml#/Started}]}
        default: {$ref: '#/components/responses/Error'}
  /v2/apps/{app}/tasks/{task}:
    parameters:
    - {$ref: '#/components/parameters/app'}
    - {$ref: '#/components/parameters/task'}
    delete:
      operationId: killTask
      summary: Kill a task
      parameters:
      - {$ref: '#/components/parameters/scale'}
      - {$ref: '#/components/parameters/wipe'}
      - {$ref: '#/components/parameters/force'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - type: object
                  required: [task]
                  properties:
                    task: {$ref: marathon-definitions.yaml#/Task}
                - {$ref: marathon-definitions.yaml#/Started}
        default: {$ref: '#/components/responses/Error'}
  /v2/apps/{app}/versions:
    parameters:
    - {$ref: '#/components/parameters/app'}
    get:
      operationId: listAppVersions
      summary: List an app's versions
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [versions]
                properties:
                  versions: {type: array, items: {type: string}}
        default: {$ref: '#/components/responses/Error'}
  /v2/apps/{app}/versions/{version}:
    parameters:
    - {$ref: '#/components/parameters/app'}
    - {$ref: '#/components/parameters/version'}
    get:
      operationId: getAppVersion
      summary: Show a version of an app
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/App}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/groups:
    get:
      operationId: getRootGroup
      summary: Show all groups
      parameters:
      - {$ref: '#/components/parameters/embed'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Group}}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: createGroup
      summary: Create a group
      parameters:
      - {$ref: '#/components/parameters/force'}
      requestBody:
        content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Group}}}
      responses:
        '201': {description: Created, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/groups/{group}:
    parameters:
    - {$ref: '#/components/parameters/group'}
    get:
      operationId: getGroup
      summary: Show a group
      parameters:
      - {$ref: '#/components/parameters/embed'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Group}}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: putGroup
      summary: Replace or scale a group, or return to a version
      parameters:
      - {$ref: '#/components/parameters/force'}
      - {$ref: '#/components/parameters/dryRun'}
      requestBody:
        content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Group}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - {$ref: marathon-definitions.yaml#/Started}
                - type: object
                  required: [steps]
                  properties:
                    steps: {type: array, items: {$ref: marathon-definitions.yaml#/Step}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      operationId: patchGroup
      summary: Change a top-level group's setting
      requestBody:
        content: {application/json: {schema: {type: object, properties: {enforceRole: {type: boolean}}}}}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deleteGroup
      summary: Delete a group and all in it
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/groups/{group}/versions:
    parameters:
    - {$ref: '#/components/parameters/group'}
    get:
      operationId: listGroupVersions
      summary: List a group's versions
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/groups/{group}/versions/{version}:
    parameters:
    - {$ref: '#/components/parameters/group'}
    - {$ref: '#/components/parameters/version'}
    get:
      operationId: getGroupVersion
      summary: Show a version of a group
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Group}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/members:
    patch:
      operationId: patchMembers
      summary: Change existing apps in part, and replace existing pods, in one deployment
      parameters:
      - {$ref: '#/components/parameters/force'}
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                apps: {type: array, items: {$ref: marathon-definitions.yaml#/App}}
                pods: {type: array, items: {$ref: marathon-definitions.yaml#/Pod}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods:
    get:
      operationId: listPods
      summary: List pods
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {$ref: marathon-definitions.yaml#/Pod}}}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: createPod
      summary: Create a pod
      requestBody:
        content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Pod}}}
      responses:
        '201': {description: Created, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Pod}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods/::status:
    get:
      operationId: listPodStatuses
      summary: List pods with their instances
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {$ref: marathon-definitions.yaml#/PodStatus}}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods/{pod}:
    parameters:
    - {$ref: '#/components/parameters/pod'}
    get:
      operationId: getPod
      summary: Show a pod
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Pod}}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: putPod
      summary: Create or replace a pod
      parameters:
      - {$ref: '#/components/parameters/force'}
      requestBody:
        content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Pod}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Pod}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deletePod
      summary: Delete a pod
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '202': {description: Accepted}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods/{pod}::status:
    parameters:
    - {$ref: '#/components/parameters/pod'}
    get:
      operationId: getPodStatus
      summary: Show a pod with its instances
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/PodStatus}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods/{pod}::versions:
    parameters:
    - {$ref: '#/components/parameters/pod'}
    get:
      operationId: listPodVersions
      summary: List a pod's versions
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods/{pod}::versions/{version}:
    parameters:
    - {$ref: '#/components/parameters/pod'}
    - {$ref: '#/components/parameters/version'}
    get:
      operationId: getPodVersion
      summary: Show a version of a pod
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Pod}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods/{pod}::instances:
    parameters:
    - {$ref: '#/components/parameters/pod'}
    delete:
      operationId: killPodInstances
      summary: Kill instances by their ids
      parameters:
      - {$ref: '#/components/parameters/wipe'}
      requestBody:
        content: {application/json: {schema: {type: array, items: {type: string}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {$ref: marathon-definitions.yaml#/KilledInstance}}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/pods/{pod}::instances/{instance}:
    parameters:
    - {$ref: '#/components/parameters/pod'}
    - {$ref: '#/components/parameters/instance'}
    delete:
      operationId: killPodInstance
      summary: Kill an instance
      parameters:
      - {$ref: '#/components/parameters/wipe'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/KilledInstance}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/preview/{kind}:
    parameters:
    - {$ref: '#/components/parameters/kind'}
    post:
      operationId: preview
      summary: Check a whole definition and show what it would change (only in Meros)
      description: With `force`, it may have the ports, virtual addresses and domains of other apps, which are to be removed first.
      parameters:
      - {$ref: '#/components/parameters/force'}
      requestBody:
        content:
          application/json:
            schema:
              anyOf:
              - {$ref: marathon-definitions.yaml#/App}
              - anyOf:
                - type: array
                  items: {$ref: marathon-definitions.yaml#/App}
                - {anyOf: [{$ref: marathon-definitions.yaml#/Pod}, {$ref: marathon-definitions.yaml#/Group}]}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Preview}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/tasks:
    get:
      operationId: listTasks
      summary: List the tasks of all apps
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Tasks}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/tasks/delete:
    post:
      operationId: killTasks
      summary: Kill tasks
      parameters:
      - {$ref: '#/components/parameters/scale'}
      - {$ref: '#/components/parameters/wipe'}
      - {$ref: '#/components/parameters/force'}
      requestBody:
        content:
          application/json:
            schema: {type: object, required: [ids], properties: {ids: {type: array, items: {type: string}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {anyOf: [{$ref: marathon-definitions.yaml#/Tasks}, {$ref: marathon-definitions.yaml#/Started}]}
        default: {$ref: '#/components/responses/Error'}
  /v2/relocations:
    get:
      operationId: findRelocations
      summary: List the instances whose named volumes are on an agent, and the other agents that suit them. Only in Meros
      parameters:
      - {name: agent, in: query, required: true, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [relocations]
                properties:
                  staying:
                    type: array
                    items: {type: string}
                    description: The apps and pods with an instance that can't leave the agent, because its state is there
                  relocations:
                    type: array
                    items:
                      type: object
                      properties:
                        appId: {type: string}
                        namespace: {type: string}
                        volumes: {type: array, items: {type: string}}
                        instances: {type: integer, description: How many have these volumes}
                        cpus: {type: number}
                        mem: {type: number}
                        agents: {type: array, items: {type: string}, description: 'Active ones that meet the constraints, with or without room'}
        default: {$ref: '#/components/responses/Error'}
  /v2/orphans:
    get:
      operationId: findOrphans
      summary: Say which of these instances Marathon doesn't know. Only in Meros
      parameters:
      - {name: instance, in: query, description: The label marathon_task_id of a reservation, schema: {type: array, items: {type: string}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [orphans]
                properties:
                  orphans: {type: array, items: {type: object, properties: {instance: {type: string}, appId: {type: string}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/orphans/adopt:
    post:
      operationId: adoptOrphan
      summary: Give an app or a pod a forgotten instance back, stopped and with its persistent volumes. Only in Meros
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [instance, agent]
              properties:
                instance: {type: string}
                agent: {type: string, description: The id of the agent with its volumes}
                number: {type: integer, description: In an ordered app}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {instance: {type: string}, appId: {type: string}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/deployments:
    get:
      operationId: listDeployments
      summary: List running deployments
      parameters:
      - {$ref: '#/components/parameters/embed'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {$ref: marathon-definitions.yaml#/Deployment}}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/deployments/{deployment}:
    parameters:
    - {$ref: '#/components/parameters/deployment'}
    delete:
      operationId: cancelDeployment
      summary: Roll a deployment back. With force, only stop it and answer 202 without a body
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/deployments/{deployment}/resume:
    parameters:
    - {$ref: '#/components/parameters/deployment'}
    post:
      operationId: resumeDeployment
      summary: Continue a paused deployment (only in Meros)
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/statuses:
    get:
      operationId: listStatuses
      summary: The state of apps, pods and groups, as the pages and the command line show it (only in Meros)
      parameters:
      - {name: id, in: query, description: 'The absolute id of an app, a pod, or a group with all in it', schema: {type: string}}
      - {name: label, in: query, description: A label selector, schema: {type: string}}
      - {name: embed, in: query, schema: {enum: [details]}}
      responses:
        '200':
          description: OK. A group has the most urgent state and the sums of its members
          content:
            application/json:
              schema:
                type: object
                required: [statuses]
                properties:
                  statuses:
                    type: array
                    items:
                      type: object
                      required: [id, kind, state, wanted, running, up, restarts]
                      properties:
                        id: {type: string}
                        kind: {enum: [app, pod, group]}
                        state: {enum: [failed, failing, unhealthy, paused, waiting, deploying, starting, running, idle, completed, suspended, empty]}
                        wanted: {type: integer}
                        running: {type: integer}
                        up: {type: integer, description: Instances that run and pass their health checks}
                        restarts: {type: integer, description: Since changedAt}
                        version: {type: string}
                        changedAt: {type: string, description: The last change other than scaling}
                        global: {type: boolean}
                        cpus: {type: number, description: Of one instance}
                        mem: {type: number, description: Of one instance}
                        runs: {type: string, description: 'Image and command, or the containers of a pod'}
                        role: {type: string}
                        labels: {type: object, additionalProperties: {type: string}}
                        deployments: {type: array, items: {type: object, properties: {id: {type: string}}}}
                        progress: {$ref: '#/components/schemas/Progress'}
                        lastTaskFailure: {$ref: '#/components/schemas/TaskFailure'}
                        autoscale: {$ref: '#/components/schemas/AutoscaleStatus'}
                        rolledBack: {type: string, description: 'Why the last update was rolled back; unknown after a failover'}
                        waitsForVolume: {type: string, description: 'Why no agent can give a waiting instance its named volumes'}
                        absentHosts: {type: array, items: {type: string}, description: 'The hosts of its instances whose agents do not answer'}
                        routeNotes: {type: array, items: {type: string}, description: 'Why the route is not stored, and labels of marathon-lb without effect'}
                        lastRestart: {type: object, properties: {taskId: {type: string}, at: {type: string}}}
                        details:
                          type: object
                          description: 'With `embed=details`: whether an app or pod is as requested, and why not'
                          properties:
                            isAsRequested: {type: boolean}
                            wanted: {type: integer, description: 'For a global app, the agents that have or await an instance'}
                            waiting: {type: integer, description: Instances that have no task yet}
                            completed: {type: integer}
                            mayGiveUp: {type: boolean, description: Its restart policy has a limit}
                            images: {type: array, items: {type: string}}
                            disk: {type: number, description: Of one instance}
                            requirements: {type: array, items: {type: string}, description: What an agent must have besides room}
                            nextTryInSeconds: {type: integer}
                            reasons:
                              type: array
                              description: 'Why it isn''t as requested, the most important first. Each kind has further fields, which may change'
                              items: {type: object, properties: {kind: {type: string}, message: {type: string}}}
                            tasks:
                              type: array
                              items:
                                type: object
                                properties:
                                  id: {type: string, description: "In a pod, the first container's"}
                                  state: {type: string}
                                  host: {type: string}
                                  agentId: {type: string}
                                  ports: {type: array, items: {type: integer}}
                                  startedAt: {type: string}
                                  number: {type: integer}
                                  isCurrent: {type: boolean, description: It has the current revision}
                                  isOutdated: {type: boolean, description: 'It has an earlier one, and no partition holds it'}
                                  isAlive: {type: boolean, description: 'It runs, and fails no health check'}
                                  serves: {type: boolean, description: 'It is healthy and ready, and not outdated'}
                            turnedDown:
                              type: array
                              description: The agents whose last offer didn't fit, with what was free there
                              items:
                                type: object
                                properties:
                                  agentId: {type: string}
                                  host: {type: string}
                                  cpus: {type: number}
                                  mem: {type: number}
                                  disk: {type: number}
                                  why: {type: array, items: {type: string}}
        default: {$ref: '#/components/responses/Error'}
  /v2/digests:
    get:
      operationId: listDigests
      summary: The digests of images and files that apps, pods and their revisions refer to (only in Meros)
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {digests: {type: array, items: {type: string}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/space/{namespace}:
    parameters:
    - {name: namespace, in: path, required: true, schema: {type: string}}
    get:
      operationId: getSpace
      summary: The bytes that a namespace's apps use of the store (only in Meros)
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [used, limit], properties: {used: {type: integer}, limit: {type: integer}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/revisions/{app}:
    parameters:
    - {$ref: '#/components/parameters/app'}
    get:
      operationId: listRevisions
      summary: List the revisions of an app or pod, the newest first (only in Meros)
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id, revisions]
                properties:
                  id: {type: string}
                  revisions:
                    type: array
                    items:
                      type: object
                      required: [revision, state]
                      properties:
                        revision: {type: integer}
                        state: {enum: [updating, stable, superseded, abandoned, untried]}
                        createdAt: {type: string}
                        version: {type: string, description: Its last version}
                        diff: {type: [string, 'null'], description: A unified diff from the revision before}
        default: {$ref: '#/components/responses/Error'}
  /v2/rollbacks/{app}:
    parameters:
    - {$ref: '#/components/parameters/app'}
    - {name: to, in: query, description: 'The revision. Default: the previous stable one', schema: {type: integer}}
    get:
      operationId: previewRollback
      summary: Show what a rollback of an app or pod would change (only in Meros)
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id, revision, diff]
                properties:
                  id: {type: string}
                  revision: {type: integer}
                  state: {type: string}
                  diff: {type: string}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: rollBack
      summary: Deploy an earlier revision with today's number of instances (only in Meros)
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Started}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/queue:
    get:
      operationId: listQueue
      summary: List what waits to start
      parameters:
      - {$ref: '#/components/parameters/embed'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [queue]
                properties:
                  queue: {type: array, items: {$ref: marathon-definitions.yaml#/QueueItem}}
        default: {$ref: '#/components/responses/Error'}
  /v2/queue/{app}/delay:
    parameters:
    - {$ref: '#/components/parameters/app'}
    delete:
      operationId: resetDelay
      summary: End an app's back-off
      responses:
        '204': {description: Done}
        default: {$ref: '#/components/responses/Error'}
  /v2/events:
    get:
      operationId: followEvents
      summary: Server-sent events
      parameters:
      - {$ref: '#/components/parameters/event_type'}
      - {$ref: '#/components/parameters/Last-Event-ID'}
      responses:
        '200': {description: OK, content: {text/event-stream: {}}}
        default: {$ref: '#/components/responses/Error'}
  /ui/changes:
    get:
      operationId: followChanges
      summary: An empty event whenever something may have changed
      responses:
        '200': {description: OK, content: {text/event-stream: {}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/info:
    get:
      operationId: getInfo
      summary: Version, leader and settings
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [version]
                properties:
                  name: {type: string}
                  version: {type: string}
                  leader: {type: string}
                  frameworkId: {type: string}
                  elected: {type: boolean}
                  marathon_config: {type: object}
        default: {$ref: '#/components/responses/Error'}
  /v2/leader:
    get:
      operationId: getLeader
      summary: The leader's address
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, required: [leader], properties: {leader: {type: string}}}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: abdicate
      summary: Have a new leader elected
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, properties: {message: {type: string}}}}}}
        default: {$ref: '#/components/responses/Error'}
  /v2/plugins:
    get:
      operationId: listPlugins
      summary: The admission plugins, each with its health in `info`
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [plugins]
                properties:
                  plugins: {type: array, items: {type: object}}
        default: {$ref: '#/components/responses/Error'}
  /config:
    get:
      operationId: getConfig
      summary: Settings
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object}}}}
        default: {$ref: '#/components/responses/Error'}
  /logging:
    get:
      operationId: getLogLevel
      summary: The log's level
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, additionalProperties: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: setLogLevel
      summary: Change the log's level
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [logger, level]
              properties:
                logger: {type: string}
                level: {enum: [trace, debug, info, warn, error]}
                durationSeconds: {type: integer}
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object}}}}
        default: {$ref: '#/components/responses/Error'}
  /metrics:
    get:
      operationId: getMetrics
      summary: Metrics in Dropwizard's format
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [gauges, counters]
                properties:
                  gauges: {type: object}
                  counters: {type: object}
        default: {$ref: '#/components/responses/Error'}
  /metrics/prometheus:
    get:
      operationId: getPrometheusMetrics
      summary: Metrics for Prometheus
      responses:
        '200': {description: OK, content: {text/plain: {}}}
        default: {$ref: '#/components/responses/Error'}
  /ping:
    get:
      operationId: ping
      summary: Answers without authentication
      responses:
        '200': {description: OK, content: {text/plain: {}}}
        default: {$ref: '#/components/responses/Error'}
components:
  schemas:
    Progress:
      type: object
      description: Of an update
      properties:
        updated: {type: integer}
        instances: {type: integer}
        waitsFor: {type: string}
        failure:
          type: object
          description: While an agent cannot get the images or URIs
          properties: {message: {type: string}, attempts: {type: integer}}
    TaskFailure:
      type: object
      properties:
        appId: {type: string}
        host: {type: string}
        message: {type: string}
        state: {type: string}
        taskId: {type: string}
        timestamp: {type: string}
        version: {type: string}
        slaveId: {type: string}
    AutoscaleStatus:
      type: object
      properties:
        min: {type: integer}
        max: {type: integer}
        lastDecision: {$ref: '#/components/schemas/AutoscaleDecision'}
        lastChange: {$ref: '#/components/schemas/AutoscaleDecision'}
    AutoscaleDecision:
      type: object
      properties:
        at: {type: string}
        from: {type: integer}
        to: {type: integer}
        reason: {type: string}
  securitySchemes:
    basic: {type: http, scheme: basic}
  parameters:
    app: {name: app, in: path, required: true, schema: {type: string}, description: An app's id}
    group: {name: group, in: path, required: true, schema: {type: string}, description: 'A group''s id, or nothing for the root'}
    pod: {name: pod, in: path, required: true, schema: {type: string}, description: A pod's id}
    task: {name: task, in: path, required: true, schema: {type: string}, description: A task's id}
    instance: {name: instance, in: path, required: true, schema: {type: string}, description: An instance's id}
    deployment: {name: deployment, in: path, required: true, schema: {type: string}, description: A deployment's id}
    version: {name: version, in: path, required: true, schema: {type: string}, description: A time from the list of versions}
    kind: {name: kind, in: path, required: true, schema: {enum: [apps, pods, groups]}, description: What the body is}
    force: {name: force, in: query, schema: {type: boolean}, description: Replace deployments that are in the way}
    partialUpdate: {name: partialUpdate, in: query, schema: {type: boolean}, description: 'Unless false, missing fields keep their values'}
    dryRun: {name: dryRun, in: query, schema: {type: boolean}, description: Only return the steps}
    embed: {name: embed, in: query, schema: {type: array, items: {type: string}}, description: 'Further details, such as apps.tasks'}
    cmd: {name: cmd, in: query, schema: {type: string}, description: A part of the command}
    id: {name: id, in: query, schema: {type: string}, description: A part of the id}
    label: {name: label, in: query, schema: {type: string}, description: 'A selector, such as team==shop'}
    host: {name: host, in: query, schema: {type: string}, description: Only tasks on this host}
    scale: {name: scale, in: query, schema: {type: boolean}, description: Don't replace the tasks}
    wipe: {name: wipe, in: query, schema: {type: boolean}, description: Also delete persistent volumes}
    event_type: {name: event_type, in: query, schema: {type: array, items: {type: string}}, description: Only these types}
    Last-Event-ID: {name: Last-Event-ID, in: header, schema: {type: string}, description: First send the events after this one}
  responses:
    Error:
      description: The request was refused or failed
      content: {application/json: {schema: {$ref: marathon-definitions.yaml#/Error}}}
