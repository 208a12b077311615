openapi: 3.1.0
info: {title: The master's routes that Mesos doesn't have, version: 0.3.0, description: The Mesos v1 APIs are described by proto/proto/mesos.
    A standby answers 307 with the leader's address.}
servers:
- {url: 'http://127.0.0.1:5050'}
security:
- {}
- {basic: []}
paths:
  /masters:
    get:
      operationId: listMasters
      summary: List the masters
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [term, masters]
                properties:
                  term: {type: integer}
                  masters: {type: array, items: {$ref: '#/components/schemas/Master'}}
                  leaving: {type: array, items: {type: string}, description: Ids of removed masters that the state store still counts; keep them running until they are gone from here}
        default: {$ref: '#/components/responses/Error'}
  /masters/remove:
    post:
      operationId: removeMaster
      summary: Remove a master
      requestBody:
        content: {application/json: {schema: {$ref: '#/components/schemas/Order'}}}
      responses:
        '202': {description: Accepted}
        default: {$ref: '#/components/responses/Error'}
  /masters/promote:
    post:
      operationId: promoteMaster
      summary: Give an observer a vote
      requestBody:
        content: {application/json: {schema: {$ref: '#/components/schemas/Order'}}}
      responses:
        '202': {description: Accepted}
        default: {$ref: '#/components/responses/Error'}
  /masters/transfer:
    post:
      operationId: transferLeadership
      summary: Make a master the leader
      requestBody:
        content: {application/json: {schema: {$ref: '#/components/schemas/Order'}}}
      responses:
        '202': {description: Accepted}
        default: {$ref: '#/components/responses/Error'}
  /masters/tokens:
    post:
      operationId: getTokens
      summary: Show or change the tokens for joining
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                change: {type: boolean}
                ttl_seconds: {type: integer, minimum: 1, description: Without it the tokens last for a day}
                lasting: {type: boolean, description: The tokens don't expire}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [master, agent]
                properties:
                  master: {type: string}
                  agent: {type: string}
                  expires: {type: string}
        default: {$ref: '#/components/responses/Error'}
  /masters/recovery-key:
    post:
      operationId: setRecoveryKey
      summary: Set the public key to which backups are encrypted
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [public_key]
              properties:
                public_key: {type: string, description: 'A key of X25519 in Base64 for URLs, without padding'}
                replace: {type: boolean}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
  /history:
    get:
      operationId: getHistory
      summary: List past changes and the ends of tasks
      parameters:
        - {name: since, in: query, schema: {type: string}, description: 'A span such as 2h, or a time such as 2027-01-31T08:00:00Z. Default: 24h'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [events]
                properties:
                  events:
                    type: array
                    items:
                      type: object
                      properties:
                        time: {type: string}
                        kind: {type: string, enum: [change, task, agent, framework, history]}
                        subject: {type: string}
                        event: {type: string}
                        message: {type: string}
                        principal: {anyOf: [{type: string}, {type: 'null'}]}
                        namespace: {anyOf: [{type: string}, {type: 'null'}]}
        default: {$ref: '#/components/responses/Error'}
  /metrics/cluster:
    get:
      operationId: getClusterMetrics
      summary: Get the metrics of apps, jobs, namespaces, hosts and the leader for Prometheus
      responses:
        '200': {description: OK, content: {text/plain: {}}}
        default: {$ref: '#/components/responses/Error'}
  /problems:
    get:
      operationId: listProblems
      summary: List what needs attention, as far as the caller may see it
      parameters:
        - {name: namespace, in: query, schema: {type: string}, description: 'Leaves out the apps, pods, jobs and task groups of other namespaces'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [problems, unchecked, checked_frameworks]
                properties:
                  problems:
                    type: array
                    description: Causes come before their victims
                    items:
                      type: object
                      required: [kind, name, state, detail]
                      properties:
                        kind: {type: string, description: 'Such as `app` or `agent`. Later releases may add kinds'}
                        name: {type: string}
                        state: {type: string, description: What follows a comma is the progress of an update}
                        detail: {type: string}
                  unchecked:
                    type: object
                    description: 'What the master could not read, such as `apps`, each with the reason. The list may lack their problems'
                    additionalProperties: {type: string}
                  checked_frameworks: {type: array, items: {type: string}, description: The ids of the frameworks whose apps or jobs were read}
        default: {$ref: '#/components/responses/Error'}
  /hosts:
    get:
      operationId: listHosts
      summary: List the hosts with their roles
      parameters:
        - {name: only, in: query, schema: {type: string, enum: [attention]}, description: Leaves the hosts out}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [hosts, attention]
                properties:
                  hosts:
                    type: array
                    items:
                      type: object
                      required: [name, address, state, roles]
                      properties:
                        name: {type: string, description: That of its agent; otherwise its address}
                        address: {type: string, description: Empty for an absent agent whose address is unknown or taken by another}
                        state: {type: string, description: '`up`, or the state of its first role that is not'}
                        roles: {type: array, items: {type: string}}
                        versions: {type: array, items: {type: string}, description: 'The releases of its master, agent and gateway, each once'}
                        certificate_expires: {type: [string, 'null'], description: That of its agent}
                        clock_skew_seconds: {type: [integer, 'null'], description: How far its agent's clock is ahead of the leading master's}
                        pressure: {type: [string, 'null']}
                        masters: {type: array, items: {type: string}, description: Their ids}
                        agents: {type: array, items: {type: string}, description: Their ids}
                        tokens: {type: array, items: {type: string}, description: The names of the tokens that were created for it at its set-up}
                  attention:
                    type: array
                    items:
                      type: object
                      required: [name, state, detail]
                      properties:
                        name: {type: string}
                        state: {type: string}
                        detail: {type: string}
        default: {$ref: '#/components/responses/Error'}
  /masters/upgrade:
    get:
      operationId: getUpgrade
      summary: Show what an upgrade waits for
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [release, version, finalized, waiting, pending, lacking]
                properties:
                  release: {type: string, description: That of the leading master}
                  version: {type: integer, description: The cluster's version}
                  finalized: {type: boolean}
                  waiting: {type: array, items: {type: string}, description: What the cluster lacks until it is finalized}
                  lacking:
                    type: array
                    description: The settings of a new cluster that roles don't have, and that no upgrade adds
                    items:
                      type: object
                      required: [setting, names]
                      properties:
                        setting: {type: string}
                        names: {type: array, items: {type: string}, description: Of agents or of a framework}
                  pending:
                    type: array
                    description: The processes that aren't known to run this release
                    items:
                      type: object
                      required: [role, name, reason]
                      properties:
                        role: {type: string}
                        name: {type: string}
                        reason: {type: string}
        default: {$ref: '#/components/responses/Error'}
  /masters/finalize:
    post:
      operationId: finalizeUpgrade
      summary: Let all roles use this release's formats
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                force: {type: boolean, description: Wait only for the masters and for open roles}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
  /masters/renew-ca:
    post:
      operationId: renewAuthority
      summary: Renew the certificate authority
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {former_until: {anyOf: [{type: string}, {type: 'null'}]}}}
        default: {$ref: '#/components/responses/Error'}
  /masters/shut-out:
    get:
      operationId: getShutOut
      summary: Show whether the certificates of a stolen authority have stopped working
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {authority: {type: string}, is_complete: {type: boolean}, is_key_replaced: {type: boolean}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: shutOut
      summary: Replace a stolen certificate authority and the join tokens. Remove the stolen server first
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {authority: {type: string}, is_complete: {type: boolean}, is_key_replaced: {type: boolean}}}
        default: {$ref: '#/components/responses/Error'}
  /masters/backup:
    post:
      operationId: backUp
      summary: Download a backup
      parameters:
      - {$ref: '#/components/parameters/format'}
      responses:
        '200': {description: OK, content: {application/octet-stream: {}}}
        default: {$ref: '#/components/responses/Error'}
  /agents/labels:
    post:
      operationId: labelAgent
      summary: Set labels of an agent, or remove them with null
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [agent_id, labels]
              properties:
                agent_id: {type: string}
                labels: {type: object, additionalProperties: {anyOf: [{type: string}, {type: 'null'}]}}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
  /agents/drain:
    post:
      operationId: drainAgent
      summary: Drain an agent, with a deadline for tasks to move
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [agent_id]
              properties:
                agent_id: {type: string}
                deadline_seconds: {type: number, description: From now. The default is that of DRAIN_AGENT}
                max_grace_period_seconds: {type: number}
                mark_gone: {type: boolean}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
  /agents/cancel-drain:
    post:
      operationId: cancelDrain
      summary: Stop a drain, and offer the agent again
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [agent_id]
              properties:
                agent_id: {type: string}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
  /agents/drains:
    get:
      operationId: listDrains
      summary: List draining agents, and what the tasks that the caller may view wait for
      parameters:
      - {name: agent_id, in: query, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [drains]
                properties:
                  drains:
                    type: array
                    items:
                      type: object
                      properties:
                        agent_id: {type: string}
                        hostname: {type: string}
                        connected: {type: boolean}
                        remaining_seconds: {type: number}
                        mark_gone: {type: boolean}
                        tasks:
                          type: array
                          items:
                            type: object
                            properties:
                              task_id: {type: string}
                              name: {type: string}
                              framework_id: {type: string}
                              framework: {type: string}
                              waits_for: {type: string}
        default: {$ref: '#/components/responses/Error'}
  /why:
    get:
      operationId: explainOffers
      summary: Why a framework isn't offered more, and what is held or preempted for it
      parameters:
      - {$ref: '#/components/parameters/framework_id'}
      - {$ref: '#/components/parameters/role'}
      - {name: roles, in: query, schema: {type: boolean, default: true}, description: 'With false, `roles` is empty, and the answer is faster in a large cluster'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Explanation'}}}}
        default: {$ref: '#/components/responses/Error'}
  /networks:
    get:
      operationId: listNetworkMembers
      summary: List the hosts of networks, and the members that the caller may view
      parameters:
      - {name: summary, in: query, schema: {type: boolean}, description: Leave out the members}
      - {name: onAgents, in: query, schema: {type: string}, description: The name of a network to look for among those of agents}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [enabled, encrypted, pools, hosts]
                properties:
                  enabled: {type: boolean, description: The cluster has a pool}
                  onAgents: {type: boolean, description: An agent has a network of its own with the name in the query}
                  encrypted: {type: boolean}
                  pools: {type: array, items: {type: string}}
                  hosts:
                    type: array
                    items:
                      type: object
                      properties:
                        agent: {type: string}
                        address: {type: [string, 'null'], description: Of its tunnel; null until it has joined this leader}
                        subnets: {type: array, items: {type: string}}
                        connected: {type: boolean}
                        mtu: {type: integer}
                        members: {type: integer}
                        problems: {type: array, items: {type: string}}
                        problemTunnels:
                          description: For each problem, up to 64 tunnels of other hosts that it is about. Empty for agents before 0.4.0
                          type: array
                          items: {type: array, items: {type: string}}
                        shortage: {type: [string, 'null'], description: Why it has too few subnets}
                  members:
                    type: array
                    items:
                      type: object
                      properties:
                        address: {type: string}
                        agent: {type: string}
                        namespace: {type: string}
                        networks: {type: array, items: {type: string}}
                        app: {type: string}
                        task: {type: string}
                        names: {type: array, items: {type: string}}
                        ready: {type: boolean}
        default: {$ref: '#/components/responses/Error'}
  /networks/why:
    get:
      operationId: explainConnection
      summary: Whether a connection is allowed, with a verdict for each set of networks that the instances have
      parameters:
      - {name: from, in: query, required: true, schema: {type: string}, description: 'The id or unique name of an app, job or task, or an address'}
      - {name: to, in: query, required: true, schema: {type: string}, description: 'The same, also the address of a host or a service'}
      - {name: port, in: query, required: true, schema: {type: string}, description: As in 80 or 53/udp}
      - {name: virtualIpRange, in: query, schema: {type: string, default: 240.0.0.0/5}, description: That of the agents}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [allowed, verdicts, problems]
                properties:
                  allowed: {type: boolean}
                  verdicts:
                    type: array
                    items: {type: object, properties: {from: {$ref: '#/components/schemas/Party'}, to: {$ref: '#/components/schemas/Party'}, via: {type: object, properties: {kind: {enum: [host port, published port, virtual address, service address]}, address: {type: string}, targetPort: {type: integer}}}, allowed: {type: boolean}, reason: {type: string}}}
                  problems:
                    type: array
                    items: {type: object, properties: {agent: {type: string}, address: {type: [string, 'null']}, problem: {type: string}}}
        default: {$ref: '#/components/responses/Error'}
  /auth/whoami:
    get:
      operationId: whoami
      summary: Show the caller's principal, and with a token its groups, its grants and the masters' addresses
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, properties: {principal: {type: [string, 'null']}, groups: {type: array, items: {type: string}}, grants: {type: array, items: {type: string}}, masters: {type: array, items: {type: string}}}}}}}
        default: {$ref: '#/components/responses/Error'}
  /auth/can-i:
    get:
      operationId: canI
      summary: Ask whether the caller has a right
      parameters:
        - {name: right, in: query, required: true, schema: {type: string}, description: Its name in ACLs}
        - {name: object, in: query, schema: {type: string}, description: 'An id, a route, KIND/NAMESPACE/NAME or a namespace'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, properties: {allowed: {type: boolean}}}}}}
        default: {$ref: '#/components/responses/Error'}
  /session:
    post:
      operationId: beginSession
      summary: Turn the request's credential into a browser's session, which is a cookie together with the header `meros-proof`. All routes below `/session` need `--access cluster`, and only this one a credential
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {proof: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: endSession
      summary: Delete the cookie, and end its session if that is one of single sign-on
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {ended: {type: boolean}}}}}
        default: {$ref: '#/components/responses/Error'}
  /session/options:
    get:
      operationId: getSignInOptions
      summary: List the identity providers, and show the authority's certificate as DER in base64
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {providers: {type: array, items: {type: string}}, authority: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}
  /session/authorize:
    post:
      operationId: beginCodeFlow
      summary: Get the URL at which a browser signs in. The caller compares `state` when it returns
      requestBody:
        content: {application/json: {schema: {type: object, properties: {provider: {type: string}, redirectUri: {type: string}}}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {url: {type: string}, state: {type: string}, verifier: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}
  /session/device:
    post:
      operationId: beginDeviceFlow
      summary: Get a code that the user confirms at `url`
      requestBody:
        content: {application/json: {schema: {type: object, properties: {provider: {type: string}}}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {url: {type: string}, userCode: {type: string}, deviceCode: {type: string}, intervalSeconds: {type: integer}}}}}
        default: {$ref: '#/components/responses/Error'}
  /session/token:
    post:
      operationId: finishSignIn
      summary: Exchange `code`, `verifier` and `redirectUri`, or `deviceCode`, for a token. With `cookie`, for a cookie and its proof
      requestBody:
        content: {application/json: {schema: {type: object, properties: {provider: {type: string}, code: {type: string}, verifier: {type: string}, redirectUri: {type: string}, deviceCode: {type: string}, cookie: {type: boolean}, token: {type: string, description: Only for /session/revoke}, domain: {type: string, description: Only for /session/enter}, state: {type: string, description: Only for /session/enter}}}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {token: {type: string}, principal: {type: string}, expires: {type: string}, proof: {type: string}, slowDown: {type: boolean, description: Only with status 202}}}}}
        '202':
          description: The user hasn't confirmed the device's code yet
          content: {application/json: {schema: {type: object, properties: {slowDown: {type: boolean}}}}}
        default: {$ref: '#/components/responses/Error'}
  /session/revoke:
    post:
      operationId: revokeSession
      summary: End a session of single sign-on. Other tokens stay valid
      requestBody:
        content: {application/json: {schema: {type: object, properties: {token: {type: string}}}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {ended: {type: boolean}}}}}
        default: {$ref: '#/components/responses/Error'}
  /session/enter:
    post:
      operationId: enterSite
      summary: Get a code with which the holder of a token passes the login in front of an app. It is valid once, for a minute
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [domain, state]
              properties:
                domain: {type: string}
                state: {type: string, description: As in the gateway's redirect}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {code: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}
  /alerts/test:
    post:
      operationId: testReceiver
      summary: Send a receiver of alerts a test message, and wait until it has taken it. If it doesn't, the answer is 409
      parameters:
        - {name: name, in: query, required: true, schema: {type: string}}
        - {name: namespace, in: query, schema: {type: string}, description: 'Without one, it is a receiver of the cluster'}
      responses:
        '204': {description: The receiver has taken it}
        default: {$ref: '#/components/responses/Error'}
  /images/copies:
    get:
      operationId: getImageCopies
      summary: The images that too few servers have. The registry itself is at /v2/images, as the OCI distribution specification describes
      parameters:
        - {name: namespace, in: query, schema: {type: string}, description: 'Without one, all that the caller may view'}
      responses:
        '200':
          description: Images are named as in `shop/web:1`
          content:
            application/json:
              schema:
                type: object
                properties:
                  lost: {type: array, items: {type: string}, description: No server that has answered has all of their parts}
                  endangered: {type: array, items: {type: string}, description: Fewer than a majority of the servers have them}
                  silent_servers: {type: array, items: {type: string}}
                  incomplete_servers: {type: array, items: {type: string}, description: They have yet to fetch what another server has}
        default: {$ref: '#/components/responses/Error'}
  /images/digest:
    get:
      operationId: findDigest
      summary: The digest that a task of the namespace would pull now for a tag of another registry. An agent asks that. It needs a deployer
      parameters:
        - {$ref: '#/components/parameters/namespace'}
        - {name: image, in: query, required: true, schema: {type: string}, example: nginx}
      responses:
        '200':
          description: With the paths of its `VOLUME`s. It is null if the agent has the image in a directory
          content: {application/json: {schema: {type: object, properties: {digest: {type: [string, 'null']}, volumes: {type: array, items: {type: string}}}}}}
        default: {$ref: '#/components/responses/Error'}
  /images/import:
    post:
      operationId: importBlob
      summary: Store a file of a task's sandbox as a blob. The caller must be able to download that file
      parameters:
        - {$ref: '#/components/parameters/namespace'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [digest, agent, path]
              properties:
                digest: {type: string, description: That of the file}
                agent: {type: string, description: The agent's id}
                path: {type: string, description: As for the agent's /files/download}
      responses:
        '204': {description: A majority of the servers has it}
        default: {$ref: '#/components/responses/Error'}
  /images/prune:
    post:
      operationId: pruneBlobs
      summary: Remove the blobs of a namespace that no tag, revision, job or task refers to
      parameters:
        - {$ref: '#/components/parameters/namespace'}
        - {name: older_than, in: query, schema: {type: string, default: 10m}, description: Newer ones may belong to a push that is under way}
      responses:
        '200':
          description: What was removed
          content: {application/json: {schema: {type: object, properties: {blobs: {type: integer}, bytes: {type: integer}}}}}
        default: {$ref: '#/components/responses/Error'}
  /backups/run:
    parameters:
      - {$ref: '#/components/parameters/backup'}
      - {$ref: '#/components/parameters/namespace'}
      - {name: cluster, in: query, schema: {type: boolean}, description: It is a backup of the cluster}
      - {name: runs, in: query, schema: {type: integer}, description: 'For repeating a call whose answer was lost: `runs` of the status before that call. It then waits for the same work'}
    post:
      operationId: runBackup
      summary: Run a backup now, and wait for its end. It deletes no snapshot
      responses:
        '200':
          description: The backup's status. The run has failed unless `error` is null
          content: {application/json: {schema: {$ref: '#/components/schemas/BackupStatus'}}}
        default: {$ref: '#/components/responses/Error'}
  /backups/verify:
    parameters:
      - {$ref: '#/components/parameters/backup'}
      - {$ref: '#/components/parameters/namespace'}
      - {name: cluster, in: query, schema: {type: boolean}, description: It is a backup of the cluster}
      - {name: runs, in: query, schema: {type: integer}, description: 'For repeating a call whose answer was lost: `verification.runs` of the status before that call. It then waits for the same work'}
    post:
      operationId: verifyBackup
      summary: Check all data of a backup, restore its latest snapshots into scratch volumes, and wait for the end
      responses:
        '200':
          description: The backup's status. The verification has failed unless `verification.error` is null
          content: {application/json: {schema: {$ref: '#/components/schemas/BackupStatus'}}}
        default: {$ref: '#/components/responses/Error'}
  /backups/snapshots:
    parameters:
      - {$ref: '#/components/parameters/backup'}
      - {$ref: '#/components/parameters/namespace'}
      - {name: cluster, in: query, schema: {type: boolean}, description: It is a backup of the cluster}
    get:
      operationId: listSnapshots
      summary: List the snapshots of a backup, oldest first
      parameters:
        - {name: agent, in: query, schema: {type: string}, description: The id or host name of the agent that reads the destination}
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/Snapshot'}}}}}
        default: {$ref: '#/components/responses/Error'}
  /backups/restore:
    parameters:
      - {$ref: '#/components/parameters/backup'}
      - {$ref: '#/components/parameters/namespace'}
      - {name: request, in: query, schema: {type: string}, description: 'A unique name, such as a UUID. A second call with it waits for the same restore'}
    post:
      operationId: restoreVolume
      summary: Give a volume the data of a snapshot. It goes on without the connection, and the volume's `status.restore` tells its end
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [volume]
              properties:
                volume: {type: string, description: Its name in the backup}
                snapshot: {type: string, description: 'The beginning of an id. Default: the latest'}
                to: {type: string, description: Another name for the result}
                replace: {type: boolean, description: The volume may exist}
                agent: {type: string, description: An id or host name}
      responses:
        '200':
          description: Restored
          content: {application/json: {schema: {type: object, properties: {snapshot: {$ref: '#/components/schemas/Snapshot'}, agent: {type: object, properties: {id: {type: string}, hostname: {type: string}}}}}}}
        default: {$ref: '#/components/responses/Error'}
  /objects/{kinds}:
    parameters:
      - {$ref: '#/components/parameters/kinds'}
      - {$ref: '#/components/parameters/namespace'}
      - {name: removed, in: query, schema: {type: boolean}, description: Also the held names of removed namespaces}
    get:
      operationId: listObjects
      summary: List or watch the objects of a kind
      parameters:
        - {name: watch, in: query, schema: {type: boolean}, description: 'Stream lines with `all`, `put` or `remove`'}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: '#/components/schemas/Object'}}}
            application/x-ndjson: {}
        default: {$ref: '#/components/responses/Error'}
  /objects/{kinds}/{name}:
    parameters:
      - {$ref: '#/components/parameters/kinds'}
      - {name: name, in: path, required: true, schema: {type: string}}
      - {$ref: '#/components/parameters/namespace'}
      - {name: removed, in: query, schema: {type: boolean}, description: 'GET also shows the held name of a removed namespace, and DELETE releases it'}
    get:
      operationId: getObject
      summary: Show an object
      parameters:
        - {name: space, in: query, schema: {type: boolean}, description: 'Adds `status.space` to a namespace: what its objects and stores use'}
        - {name: grant, in: query, schema: {type: string}, description: "An agent's id. Adds `grant` to a volume, with which that agent exports, imports or moves it. Needs the right to change the volume"}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Object'}}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: putObject
      summary: Create or replace an object
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Object'}
      responses:
        '200': {description: Replaced, content: {application/json: {schema: {$ref: '#/components/schemas/Object'}}}}
        '201': {description: Created, content: {application/json: {schema: {$ref: '#/components/schemas/Object'}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: removeObject
      summary: Remove an object
      parameters:
        - {name: version, in: query, schema: {type: integer}, description: Only if it has this version}
        - {name: force, in: query, schema: {type: boolean}, description: "Also if it is one of the cluster's own, which have `status.system`. The default is true only for the holder of a master's key. For a volume: also if an app, a pod or a job names it"}
        - {name: created, in: query, schema: {type: string, enum: [keep, remove, refuse]}, description: "For a token: what becomes of the tokens that it has created. The default is `refuse`, or `keep` with `force`"}
        - {name: purge, in: query, schema: {type: boolean}, description: "For a volume: delete its data now, and not after a day"}
      responses:
        '204': {description: Removed}
        default: {$ref: '#/components/responses/Error'}
  /objects/volumes/{name}/copies:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
      - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: orderVolumeCopy
      summary: Choose a copy in a conflict, or reinstate or purge one in the trash
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [step, id]
              properties:
                step: {type: string, enum: [choose, reinstate, purge]}
                id: {type: string, description: "The copy's: from the volume's `status.conflict`, or the name of a `volume-deletion`"}
                disk: {type: string, description: "For `choose`, if two agents have that id: the copy's `agent.disk`"}
                replace: {type: boolean, description: "For `reinstate`: the volume's present data goes to the trash"}
      responses:
        '204': {description: Ordered. A directory is usable once its volume has no `status.reinstating`}
        default: {$ref: '#/components/responses/Error'}
  /objects/volumes/{name}/move:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
      - {$ref: '#/components/parameters/namespace'}
    post:
      operationId: moveVolume
      summary: Begin a volume's move, or cancel it. Each step may be repeated
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [step]
              properties:
                step: {type: string, enum: [begin, cancel]}
                agent: {type: string, description: "For `begin`: the target's id"}
                keepSeconds: {type: integer, description: 'For `begin`: how long the source keeps its copy'}
                with: {type: array, items: {type: string}, description: 'For `begin`: further volumes that stop and switch with it'}
                waitsForTasks: {type: boolean, description: 'For `begin`: stop no task, and go on when the last one has ended'}
                id: {type: string, description: "For `cancel`: the volume's `status.move.id`"}
      responses:
        '200': {description: The volume, content: {application/json: {schema: {$ref: '#/components/schemas/Object'}}}}
        default: {$ref: '#/components/responses/Error'}
  /store/get:
    post:
      operationId: getRow
      summary: One row of a framework's store, or none
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                store: {type: string, description: '`NAMESPACE.NAME` for a member'}
                key: {type: string}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/StoreRows'}}}}
        default: {$ref: '#/components/responses/Error'}
  /store/list:
    post:
      operationId: listRows
      summary: Rows in the order of their keys, page by page
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                store: {type: string, description: '`NAMESPACE.NAME` for a member'}
                prefix: {type: string}
                after: {type: string, description: The last key of the page before}
                revision: {type: integer, description: That of the first page}
                limit: {type: integer}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/StoreRows'}}}}
        '410': {description: 'The revision is out of reach: list again'}
        default: {$ref: '#/components/responses/Error'}
  /store/watch:
    post:
      operationId: watchRows
      summary: A line of JSON for each later transaction
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                store: {type: string, description: '`NAMESPACE.NAME` for a member'}
                prefix: {type: string}
                revision: {type: integer}
      responses:
        '200': {description: OK, content: {application/x-ndjson: {schema: {$ref: '#/components/schemas/StoreRows'}}}}
        '410': {description: 'The revision is out of reach: list again'}
        default: {$ref: '#/components/responses/Error'}
  /store/commit:
    post:
      operationId: commitRows
      summary: Change all rows or none
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                store: {type: string, description: '`NAMESPACE.NAME` for a member'}
                id: {type: string, description: A UUID. A repeated request with it has one effect}
                lease: {type: integer, description: It applies only while this lease lasts}
                new_lease_ms: {type: integer, description: It begins a lease. Its revision is the id of that}
                changes:
                  type: array
                  items:
                    type: object
                    properties:
                      key: {type: string}
                      version: {type: integer, description: 'What the row must have. 0: it must not exist'}
                      put: {type: string, description: The value in base64}
                      leased: {type: boolean, description: The row goes with the lease}
                      delete: {type: boolean}
      responses:
        '200': {description: It is durable, content: {application/json: {schema: {type: object, properties: {revision: {type: integer}}}}}}
        '409':
          description: The first row that wasn't as expected
          content: {application/json: {schema: {type: object, properties: {key: {type: string}, version: {type: integer}}}}}
        '412': {description: The lease has ended}
        '507': {description: A limit is reached}
        default: {$ref: '#/components/responses/Error'}
  /store/keep-alive:
    post:
      operationId: keepLeaseAlive
      summary: Give a lease its full length again
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                store: {type: string, description: '`NAMESPACE.NAME` for a member'}
                lease: {type: integer}
      responses:
        '204': {description: Done}
        '412': {description: The lease has ended}
        default: {$ref: '#/components/responses/Error'}
  /store/end-lease:
    post:
      operationId: endLease
      summary: End a lease, and delete its rows
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                store: {type: string, description: '`NAMESPACE.NAME` for a member'}
                lease: {type: integer}
      responses:
        '204': {description: Done}
        '412': {description: The lease has ended}
        default: {$ref: '#/components/responses/Error'}
  /priority-classes:
    get:
      operationId: listPriorityClasses
      summary: List the priority classes, highest first
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PriorityClass'}}}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: setPriorityClass
      summary: Create or replace a priority class
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PriorityClass'}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: removePriorityClass
      summary: Remove a priority class
      parameters:
        - {name: name, in: query, required: true, schema: {type: string}}
      responses:
        '200': {description: OK}
        default: {$ref: '#/components/responses/Error'}
  /gateways/requests:
    get:
      operationId: listRequests
      summary: The latest requests of an app at all gateways, with the fields of their access log
      parameters:
        - {name: app, in: query, required: true, schema: {type: string}, description: Its absolute id}
        - {name: follow, in: query, schema: {type: boolean}, description: Goes on with new requests}
      responses:
        '200':
          description: A line of JSON for each. The header meros-silent-gateways counts the gateways that didn't answer
          content: {application/x-ndjson: {schema: {type: string}}}
        default: {$ref: '#/components/responses/Error'}
  /gateways:
    get:
      operationId: listGateways
      summary: List the gateways, and the routes, domains and certificates that the caller may view
      parameters:
        - {name: app, in: query, schema: {type: string}, description: Only the routes to the app with this absolute id and their certificates}
        - {name: only, in: query, schema: {type: string, enum: [attention]}, description: Leaves the other lists empty}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [gateways, routes, domains, certificates, attention]
                properties:
                  gateways:
                    type: array
                    items:
                      type: object
                      properties:
                        hostname: {type: string}
                        version: {type: string}
                        groups: {type: array, items: {type: string}}
                        state: {type: string, enum: [active, idle, degraded, failed, draining]}
                        http_address: {type: string, description: "IP:PORT, or empty while it isn't open"}
                        https_address: {type: string}
                        current: {type: boolean, description: "It has applied all routes and certificates"}
                        problems: {type: array, items: {type: string}}
                  routes:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        namespace: {type: string}
                        owner: {type: string, description: "The framework that derives it, or empty"}
                        state: {type: string, enum: [active, degraded, failed, no gateway]}
                        addresses:
                          type: array
                          items:
                            type: object
                            properties:
                              url: {type: string}
                              certificate: {type: string, description: "The certificate's state, or none"}
                        backends:
                          type: array
                          items:
                            type: object
                            properties:
                              framework: {type: string}
                              app: {type: string}
                              weight: {type: integer}
                              instances: {type: integer}
                              ready: {type: integer}
                        problems: {type: array, items: {type: string}}
                  domains:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        namespace: {type: string}
                  certificates:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        namespace: {type: string}
                        source: {type: string, enum: [secret, acme]}
                        state: {type: string, enum: [pending, valid, expiring, expired, failed, unused]}
                        domains: {type: array, items: {type: string}}
                        expires: {type: string}
                        next_order: {type: string}
                        failures: {type: integer}
                        problem: {type: string}
                  attention:
                    type: array
                    items:
                      type: object
                      properties:
                        kind: {type: string, enum: [gateway, route, certificate]}
                        name: {type: string}
                        state: {type: string}
                        detail: {type: string}
        default: {$ref: '#/components/responses/Error'}
  /services:
    get:
      operationId: listServices
      summary: List virtual addresses, published ports and service ports, with the tasks that the caller may view
      parameters:
        - {name: only, in: query, schema: {type: string, enum: [agents]}, description: Leaves the list of services empty}
        - {name: task_prefix, in: query, schema: {type: string}, description: Only services with a task whose id begins with this}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [services]
                properties:
                  services: {type: array, items: {$ref: '#/components/schemas/Service'}}
                  silent_agents: {type: array, items: {type: string}, description: The ids of agents whose heartbeats have stopped}
                  awaited_agents: {type: integer, description: How many agents have registered in the last 15 s on hosts that have not reported yet}
                  balancing_agents: {type: integer, description: How many agents report that they have a load balancer}
                  balancers:
                    type: array
                    description: The first 100 of them
                    items:
                      type: object
                      properties:
                        agent_id: {type: string}
                        agent: {type: string, description: "IP:PORT"}
                        publish_address: {type: string, description: "A loopback address, or 0.0.0.0 for all of the host's"}
        default: {$ref: '#/components/responses/Error'}
  /plugins:
    get:
      operationId: listPlugins
      summary: The health of this process's plugins
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Plugins'}}}}
        default: {$ref: '#/components/responses/Error'}
  /usage/history:
    get:
      operationId: getUsageHistory
      summary: What the cluster, an agent or an app has used
      parameters:
        - {name: range, in: query, schema: {type: string, enum: [1h, 24h], default: 1h}}
        - {name: agent, in: query, schema: {type: string}, description: An agent's id}
        - {name: app, in: query, schema: {type: string}, description: "The id of an app or pod, or the name of another framework's tasks"}
        - {name: framework, in: query, schema: {type: string, default: marathon}, description: The name of the app's framework}
        - {name: namespace, in: query, schema: {type: string}, description: By default the one that the app's name begins with}
      responses:
        '200':
          description: OK. An unknown agent or app has only gaps, and so has an app that the caller may not view
          content:
            application/json:
              schema:
                type: object
                required: [start, step_secs, series, deployments]
                properties:
                  start: {type: integer, description: "When the first step begins, in seconds since 1970"}
                  step_secs: {type: integer}
                  series:
                    type: object
                    description: By the names in reference/monitoring.md, with a value for each step. Null is a gap
                    additionalProperties: {type: array, items: {type: [number, 'null']}}
                  deployments:
                    type: array
                    items:
                      type: object
                      properties:
                        time: {type: integer}
                        app: {type: string, description: Only in the cluster's history}
        default: {$ref: '#/components/responses/Error'}
  /usage/tasks:
    get:
      operationId: listTaskUsage
      summary: The latest samples of the tasks that the caller may view
      responses:
        '200':
          description: OK. Memory and disk are in MiB. An executor's own allocation and its sandbox count for one of its tasks
          content:
            application/json:
              schema:
                type: object
                required: [tasks]
                properties:
                  tasks:
                    type: array
                    items:
                      type: object
                      properties:
                        id: {type: string}
                        framework_id: {type: string}
                        executor_id: {type: string}
                        agent_id: {type: string}
                        cpus: {type: [number, 'null'], description: Null until the task has been measured twice}
                        cpus_allocated: {type: number}
                        mem: {type: number}
                        mem_allocated: {type: number}
                        disk: {type: number}
        default: {$ref: '#/components/responses/Error'}
  /usage/months:
    get:
      operationId: getUsageByMonth
      summary: What all tasks but those of jobs have had and used, in the namespaces that the caller may view
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/UsageByMonth'}}}}
        default: {$ref: '#/components/responses/Error'}
  /usage/quotas:
    get:
      operationId: getQuotaUsage
      summary: What the namespaces and volumes that the caller may view use, and who exceeds a limit
      responses:
        '200':
          description: OK. Memory and disk are in MiB
          content:
            application/json:
              schema:
                type: object
                required: [enforced, namespaces, volumes, problems]
                properties:
                  enforced: {type: boolean}
                  namespaces:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        mem: {type: number}
                        disk: {type: number}
                  volumes:
                    type: array
                    items:
                      type: object
                      properties:
                        namespace: {type: string}
                        name: {type: string}
                        disk: {type: number}
                        limit: {type: [number, 'null']}
                  problems:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string, description: 'An app, a task, a volume, a namespace or an agent'}
                        state: {type: string, enum: [over limit, evicted, exhausts host, under pressure]}
                        detail: {type: string}
                        namespace: {type: string, description: Empty if the caller may not view it}
                        agent_id: {type: [string, 'null'], description: The agent whose other tasks are in danger}
        default: {$ref: '#/components/responses/Error'}
  /metrics:
    get:
      operationId: getMetrics
      summary: Metrics for Prometheus
      responses:
        '200': {description: OK, content: {text/plain: {}}}
        default: {$ref: '#/components/responses/Error'}
  /ui/changes:
    get:
      operationId: followChanges
      summary: An empty event whenever something may have changed
      responses:
        '200': {description: OK, content: {text/event-stream: {}}}
        default: {$ref: '#/components/responses/Error'}
components:
  securitySchemes:
    basic: {type: http, scheme: basic}
  parameters:
    format: {name: format, in: query, schema: {type: integer}, description: Ignored. Masters of 0.4.0 include the state of frameworks only with 2}
    framework_id: {name: framework_id, in: query, required: true, schema: {type: string}, description: A framework's id}
    role: {name: role, in: query, schema: {type: string}, description: Only this role}
    backup: {name: name, in: query, required: true, schema: {type: string}, description: A backup's name}
    kinds: {name: kinds, in: path, required: true, schema: {type: string}, description: 'A kind of objects, in the plural'}
    namespace: {name: namespace, in: query, schema: {type: string}, description: 'Default: all in lists, otherwise `default`'}
  responses:
    Error:
      description: The request was refused or failed
      content: {text/plain: {}}
  schemas:
    UsageByMonth:
      type: object
      required: [lines]
      properties:
        lines:
          type: array
          items:
            type: object
            properties:
              month: {type: string}
              namespace: {type: string}
              user: {type: string}
              cpuSeconds: {type: number}
              memoryGibSeconds: {type: number}
              gpuSeconds: {type: number}
              usedCpuSeconds: {type: number}
    StoreRows:
      type: object
      properties:
        rows:
          type: array
          items:
            type: object
            properties:
              key: {type: string}
              value: {type: [string, 'null'], description: In base64. Null in a watch if the row is gone}
              version: {type: integer}
              lease: {type: integer}
        revision: {type: integer}
        more: {type: boolean}
    Snapshot: {type: object, properties: {id: {type: string}, time: {type: string}, volume: {type: string}, bytes: {type: [integer, 'null']}, note: {type: [string, 'null']}}}
    Party: {type: object, required: [address], properties: {address: {type: string}, task: {type: string}, app: {type: string}, networks: {type: array, items: {type: string}}}}
    SavedSnapshots:
      type: object
      description: By volume
      additionalProperties:
        type: object
        properties:
          snapshot: {type: string}
          bytes: {type: integer}
          warning: {type: object, properties: {concern: {enum: [empty, replaced, shrunk]}, detail: {type: string}}}
          torn: {type: string, description: Why its files may be of different moments}
          frozenMillis: {type: integer, description: For how long the volume's tasks were frozen}
          local: {type: string, description: Why it would be lost with the host that has made it}
    BackupStatus:
      type: object
      properties:
        due: {type: string}
        overdue: {type: string}
        byHand: {type: boolean, description: A user has asked for the run that is due}
        runs: {type: integer}
        lastSuccess: {type: [string, 'null']}
        error: {type: [string, 'null']}
        saved: {$ref: '#/components/schemas/SavedSnapshots'}
        deleted:
          type: object
          description: What retention has deleted last of each volume
          additionalProperties:
            type: object
            properties:
              time: {type: string}
              count: {type: integer}
              snapshots: {type: array, description: The newest five, items: {type: object, properties: {id: {type: string}, time: {type: string}}}}
        restored: {type: object, additionalProperties: {type: string}, description: When each volume was last restored}
        verification:
          type: object
          properties:
            due: {type: string}
            byHand: {type: boolean}
            runs: {type: integer}
            lastSuccess: {type: [string, 'null']}
            error: {type: [string, 'null']}
            restored: {$ref: '#/components/schemas/SavedSnapshots'}
    Plugins:
      type: object
      required: [plugins]
      properties:
        plugins:
          type: array
          items:
            type: object
            required: [name, point, state, version, restarts]
            properties:
              name: {type: string}
              point: {enum: [task, csi, secrets, admission]}
              state: {enum: [starting, running, failed, refused, stopped]}
              version: {type: string}
              pid: {type: [integer, 'null']}
              restarts: {type: integer}
              error: {type: [string, 'null'], description: 'Why it is refused, or its last failure'}
    Object:
      type: object
      properties:
        kind: {type: string, readOnly: true}
        namespace: {type: string, readOnly: true}
        name: {type: string, readOnly: true}
        version: {type: integer, description: 'In a PUT, the version that the object must have; 0 if it must not exist'}
        created: {type: string, readOnly: true}
        updated: {type: string, readOnly: true}
        labels: {type: object, additionalProperties: {type: string}}
        spec: {type: object, additionalProperties: true, description: Depends on the kind}
        status: {type: object, additionalProperties: true, readOnly: true}
        token: {type: string, readOnly: true, description: Only in the answer that creates an API token}
    Service:
      type: object
      required: [host, port, protocol, backends]
      properties:
        host: {type: string, description: "A service's name, an IPv4 address, or * for the agents' own addresses"}
        port: {type: integer}
        protocol: {enum: [tcp, udp]}
        failed_agents: {type: integer, description: How many agents couldn't open it}
        failures:
          type: array
          description: The first 100 of them
          items:
            type: object
            properties:
              agent_id: {type: string}
              agent: {type: string, description: "IP:PORT"}
              cause: {type: string}
        backends:
          type: array
          items:
            type: object
            properties:
              task_id: {type: string}
              name: {type: string}
              framework_id: {type: string}
              agent_id: {type: string}
              address: {type: [string, 'null']}
              ready: {type: boolean}
              suspect: {type: boolean, description: Its agent is silent}
              weight: {type: integer}
              local: {type: boolean, description: 'Only its own agent leads the published port to it, while it is ready'}
              groups: {type: [array, 'null'], items: {type: string}, description: The groups of a service port; null for other ports}
    Master:
      type: object
      required: [id, address, role, active, lag]
      properties:
        id: {type: string}
        address: {type: string}
        role: {enum: [leader, standby, observer]}
        active: {type: boolean}
        lag: {type: integer}
        store_lag: {type: [integer, 'null'], description: The same for the state store; null while another master leads that}
    Order: {type: object, required: [master], properties: {master: {type: string}}}
    Explanation:
      type: object
      required: [framework_id, roles]
      properties:
        framework_id: {type: string}
        name: {type: string}
        offers: {type: integer}
        silent: {type: boolean, description: It has stopped answering offers. Between its brief offers its roles are DISCONNECTED}
        holders:
          type: array
          description: Up to five other frameworks that have kept an offer for over a second
          items:
            type: object
            properties:
              name: {type: [string, "null"], description: Null if the caller may not view it}
              offers: {type: integer}
              waited_secs: {type: number}
        refusals:
          type: array
          description: Up to 16 tasks and operations that this leader has refused, the newest first
          items:
            type: object
            properties:
              timestamp: {type: number}
              task_id: {type: [string, "null"], description: Null for an operation}
              message: {type: string}
        roles:
          type: array
          items:
            type: object
            properties:
              role: {type: string}
              wants: {enum: [OFFERS, SUPPRESSED, LEFT, DISCONNECTED]}
              share: {type: number}
              role_share: {type: number}
              agents_coming: {type: integer}
              obstacles:
                type: array
                items:
                  type: object
                  properties:
                    agents: {type: integer}
                    reason: {type: string}
                    message: {type: string}
                    first_again_in_secs: {type: number}
        demands:
          type: array
          description: The first 1,000, in the order in which they are served
          items:
            type: object
            properties:
              id: {type: string}
              role: {type: string}
              count: {type: integer}
              resources: {type: string}
              priority_class: {anyOf: [{type: string}, {type: 'null'}]}
              priority: {type: integer}
              preempts: {type: boolean}
              exceeds_quota: {type: boolean}
              waited_secs: {type: number}
              state: {enum: [DELAYED, HELD, FITS, BLOCKED, DECLINED, IMPOSSIBLE]}
              place: {type: integer, description: 'Of a gang, in the queue of all gangs'}
              starts_in_secs: {type: number}
              message: {type: string}
        holds:
          type: array
          items:
            type: object
            properties:
              demand: {anyOf: [{type: string}, {type: 'null'}]}
              agent_id: {type: string}
              hostname: {type: string}
              wanted: {type: string}
              held: {type: string}
              ends_in_secs: {type: number}
              reason: {enum: [ENDED, PLACE, OVERTAKEN, PREEMPTION, GANG, BACKFILL]}
              message: {type: string}
        preemptions:
          type: array
          description: The latest 100 for the framework or of its tasks. Another framework is named only if the caller may view it
          items:
            type: object
            properties:
              timestamp: {type: number}
              agent_id: {type: string}
              hostname: {type: string}
              framework_id: {type: string}
              demand: {type: string}
              priority: {type: integer}
              victim_framework_id: {type: string}
              victim_task_ids: {type: array, items: {type: string}}
              victim_priority: {type: integer}
              outcome: {enum: [REQUESTED, EVICTED, REFUSED, WITHDRAWN]}
              message: {type: string}
    PriorityClass:
      type: object
      required: [name, priority]
      properties:
        name: {type: string, pattern: '^[a-z0-9-]{1,63}$'}
        priority: {type: integer, description: Higher values come first; tasks without a class have 0}
        preempts: {type: boolean, default: false}
        roles: {type: array, items: {type: string}, description: "The roles that may use the class, with their subroles; empty: all"}
