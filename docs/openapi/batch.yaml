openapi: 3.1.0
info: {title: The native API of the batch framework, version: 0.3.0, description: ../reference/jobs.md explains the fields.}
servers:
- {url: 'http://127.0.0.1:4400'}
security:
- {}
- {basic: []}
paths:
  /v1/batch/jobs:
    get:
      operationId: listJobs
      summary: List jobs
      parameters:
      - {$ref: '#/components/parameters/limit'}
      - {$ref: '#/components/parameters/after'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [jobs]
                properties:
                  jobs: {type: array, items: {$ref: '#/components/schemas/Job'}}
                  next: {anyOf: [{type: string}, {type: 'null'}]}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/jobs/{job}:
    parameters:
    - {$ref: '#/components/parameters/job'}
    get:
      operationId: getJob
      summary: Show a job
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Job'}}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      operationId: putJob
      summary: Create or replace a job
      requestBody:
        content: {application/json: {schema: {$ref: '#/components/schemas/Job'}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Job'}}}}
        '201': {description: Created, content: {application/json: {schema: {$ref: '#/components/schemas/Job'}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deleteJob
      summary: Delete a job
      parameters:
      - {$ref: '#/components/parameters/force'}
      responses:
        '204': {description: Done}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/preview:
    post:
      operationId: preview
      summary: Check a job and show what it would change
      parameters:
      - {$ref: '#/components/parameters/planned'}
      requestBody:
        content: {application/json: {schema: {$ref: '#/components/schemas/Job'}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Preview'}}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/jobs/{job}/suspend:
    parameters:
    - {$ref: '#/components/parameters/job'}
    post:
      operationId: suspendJob
      summary: Start no further tasks
      responses:
        '204': {description: Done}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/jobs/{job}/resume:
    parameters:
    - {$ref: '#/components/parameters/job'}
    post:
      operationId: resumeJob
      summary: End a suspension
      responses:
        '204': {description: Done}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/jobs/{job}/runs:
    parameters:
    - {$ref: '#/components/parameters/job'}
    get:
      operationId: listRuns
      summary: List active runs, then the history
      parameters:
      - {$ref: '#/components/parameters/limit'}
      - {name: active, in: query, schema: {type: boolean}, description: Leave out the history}
      - {name: attempts, in: query, schema: {type: boolean}, description: List the attempts}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [runs]
                properties:
                  runs: {type: array, items: {$ref: '#/components/schemas/Run'}}
        default: {$ref: '#/components/responses/Error'}
    post:
      operationId: startRun
      summary: Start a run, unless one has this token
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                args: {type: array, items: {type: string}}
                token: {type: string}
                after:
                  type: array
                  items: {type: object, required: [run], properties: {run: {type: integer}, 'on': {enum: [start, success, failure, end]}}}
                definition: {$ref: '#/components/schemas/Job'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        '201': {description: Created, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/runs/{run}:
    parameters:
    - {$ref: '#/components/parameters/run'}
    get:
      operationId: getRun
      summary: Show a run
      parameters:
      - {$ref: '#/components/parameters/attempts'}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/runs/{run}/stop:
    parameters:
    - {$ref: '#/components/parameters/run'}
    post:
      operationId: stopRun
      summary: Stop a run
      parameters:
      - {$ref: '#/components/parameters/index'}
      responses:
        '202': {description: Accepted}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/runs/{run}/requeue:
    parameters:
    - {$ref: '#/components/parameters/run'}
    post:
      operationId: requeueRun
      summary: End a run's tasks, and start them again
      parameters:
      - {$ref: '#/components/parameters/index'}
      responses:
        '202': {description: Accepted}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/runs/{run}/signal:
    parameters:
    - {$ref: '#/components/parameters/run'}
    post:
      operationId: signalRun
      summary: Send a signal to the steps of a Slurm job, or to its script
      parameters:
      - {$ref: '#/components/parameters/index'}
      requestBody:
        content:
          application/json:
            schema: {type: object, required: [signal], properties: {signal: {type: string}, script: {type: boolean}}}
      responses:
        '202': {description: Accepted}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/runs/{run}/retry:
    parameters:
    - {$ref: '#/components/parameters/run'}
    post:
      operationId: retryRun
      summary: Start a new run with the same arguments
      responses:
        '201': {description: Created, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/tasks/{task}/result:
    parameters:
    - {$ref: '#/components/parameters/task'}
    put:
      operationId: reportResult
      summary: Report the result of a task's work
      requestBody:
        content:
          application/json:
            schema: {type: object, required: [statusCode], properties: {statusCode: {type: integer}}}
      responses:
        '204': {description: Done}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/tasks/{task}/kill:
    parameters:
    - {$ref: '#/components/parameters/task'}
    post:
      operationId: killTask
      summary: Kill one task of a run. Its attempt counts as lost
      responses:
        '202': {description: The kill was sent}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/space/{namespace}:
    parameters:
    - {name: namespace, in: path, required: true, schema: {type: string}}
    get:
      operationId: getSpace
      summary: The bytes that a namespace's jobs use of the store
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [used, limit], properties: {used: {type: integer}, limit: {type: integer}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/usage:
    get:
      operationId: getUsage
      summary: What jobs have had and used, by month, namespace and user
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: 'master.yaml#/components/schemas/UsageByMonth'}}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/digests:
    get:
      operationId: listDigests
      summary: The blobs that runs need, which the masters keep
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [digests], properties: {digests: {type: array, items: {type: string}}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/plugins:
    get:
      operationId: listPlugins
      summary: The health of this process's plugins
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: 'master.yaml#/components/schemas/Plugins'}}}}
        default: {$ref: '#/components/responses/Error'}
  /v1/batch/events:
    get:
      operationId: followEvents
      summary: An event when a run is created, starts and ends
      parameters:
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
components:
  securitySchemes:
    basic: {type: http, scheme: basic}
  parameters:
    job: {name: job, in: path, required: true, schema: {type: string}, description: A job's id}
    run: {name: run, in: path, required: true, schema: {type: integer}, description: A run's number}
    task: {name: task, in: path, required: true, schema: {type: string}, description: The task's MESOS_TASK_ID}
    index: {name: index, in: query, schema: {type: integer}, description: Only this index}
    limit: {name: limit, in: query, schema: {type: integer}, description: 'From 1 to 10000, by default 100'}
    after: {name: after, in: query, schema: {type: string}, description: The previous page's next}
    force: {name: force, in: query, schema: {type: boolean}, description: Also stop active runs}
    attempts: {name: attempts, in: query, schema: {type: boolean}, description: 'Unless false, list the attempts'}
    planned: {name: planned, in: query, schema: {type: array, items: {type: string}}, description: Parents that don't exist yet}
    Last-Event-ID: {name: Last-Event-ID, in: header, schema: {type: string}, description: First send the events after this one}
  responses:
    Error:
      description: The request was refused or failed
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
  schemas:
    Job:
      type: object
      required: [task]
      properties:
        id: {type: string}
        task: {$ref: '#/components/schemas/Task'}
        api: {enum: [native, chronos, metronome]}
        description: {type: string}
        labels: {type: object, additionalProperties: {type: string}}
        schedules: {type: array, items: {$ref: '#/components/schemas/Schedule'}}
        after:
          type: object
          properties:
            jobs: {type: array, items: {type: string}}
            need: {enum: [all, any]}
            'on': {enum: [success, failure, either, always]}
        overlap: {enum: [allow, forbid, replace, queue]}
        suspended: {type: boolean}
        completions: {type: integer}
        everyAgent: {type: boolean}
        gang:
          type: object
          properties:
            tasksPerNode: {type: integer}
            start: {enum: [everyTask, everyNode, first]}
            spread: {type: boolean}
            same: {type: string}
        owner: {type: string}
        parallelism: {type: integer}
        maxFailedIndexes: {type: integer}
        successExitCodes: {type: array, items: {type: integer}}
        retry: {$ref: '#/components/schemas/Retry'}
        softError: {type: boolean}
        priority: {type: integer}
        priorityClass: {type: string, pattern: '^[a-z0-9-]{1,63}$'}
        unreachableSeconds: {type: number}
        historyLimit: {type: integer}
        deleteAfterSeconds: {type: number}
        suspendAfterFailures: {type: integer}
        notify:
          type: object
          properties:
            'on': {type: array, items: {enum: [succeeded, failed, stopped, suspended, deleted]}}
            webhooks: {type: array, items: {type: string}}
            mail: {type: array, items: {type: string}}
        status:
          type: object
          properties:
            activeRuns: {type: array, items: {type: integer}}
            lastRun: {$ref: '#/components/schemas/Run'}
            previousRun: {$ref: '#/components/schemas/Run', description: 'While lastRun goes on: the one that has ended last'}
            nextRunAt: {type: string}
            waitsForJobs: {type: array, items: {type: string}}
            lastSkipped: {type: object, properties: {at: {type: string}, why: {type: string}}}
            lastUndelivered: {type: object, properties: {at: {type: string}, why: {type: string}}}
            successes: {type: integer}
            failures: {type: integer}
    Task:
      type: object
      properties:
        cmd: {type: string}
        shell: {type: boolean}
        args: {type: array, items: {type: string}}
        cpus: {type: number}
        mem: {type: number}
        disk: {type: number}
        resourceLimits: {type: object, additionalProperties: {anyOf: [{type: number}, {enum: [unlimited]}]}}
        user: {type: string}
        env: {type: object, additionalProperties: {type: string}}
        secrets:
          type: array
          items:
            type: object
            description: Has one of env, file and pull
            required: [source]
            properties: {source: {type: string}, key: {type: string}, env: {type: string}, file: {type: string}, pull: {type: boolean}}
        fetch: {type: array, items: {$ref: '#/components/schemas/Fetch'}}
        inputs:
          type: array
          items: {type: object, properties: {digest: {type: string}, job: {type: string}, run: {type: integer}}}
        outputs: {type: array, items: {type: string}}
        keepLogs: {type: boolean}
        constraints: {type: array, items: {type: array, items: {type: string}}}
        docker: {$ref: '#/components/schemas/Docker'}
        gpus: {type: integer}
        timeLimitSeconds: {type: number}
        timeLimitGraceSeconds: {type: number}
        killGraceSeconds: {type: number}
        executor: {type: string}
        reportWithinSeconds: {type: number}
    Docker:
      type: object
      required: [image]
      properties:
        image: {type: string}
        builtIn: {type: boolean}
        forcePullImage: {type: boolean}
        privileged: {type: boolean}
        network: {type: string}
        networks: {type: array, items: {type: string}}
        parameters:
          type: array
          items: {type: object, properties: {key: {type: string}, value: {type: string}}}
        volumes:
          type: array
          items:
            type: object
            required: [containerPath]
            properties:
              containerPath: {type: string}
              hostPath: {type: string}
              mode: {enum: [RO, RW]}
              external:
                type: object
                properties:
                  name: {type: string}
                  provider: {type: string, description: '`meros` for a volume of the cluster, or a Docker volume driver'}
                  options:
                    type: array
                    items: {type: object, properties: {key: {type: string}, value: {type: string}}}
    Schedule:
      type: object
      properties:
        id: {type: string}
        cron: {type: string}
        repeat: {type: string}
        timeZone: {type: string}
        missed: {enum: [skip, once, all]}
        startWithinSeconds: {type: number}
        enabled: {type: boolean}
    Retry:
      type: object
      properties:
        limit: {type: integer}
        delaySeconds: {type: number}
        factor: {type: number}
        maxDelaySeconds: {type: number}
        jitter: {type: number}
        withinSeconds: {type: number}
        notOnExitCodes: {type: array, items: {type: integer}}
        countLost: {type: boolean}
    Run:
      type: object
      required: [id, job, state]
      properties:
        id: {type: integer}
        job: {type: string}
        state: {enum: [waiting, running, stopping, succeeded, failed, stopped]}
        message: {type: string}
        trigger: {enum: [manual, schedule, catch-up, dependency]}
        round: {type: object, additionalProperties: {type: integer}}
        args: {type: array, items: {type: string}}
        submitter: {type: string}
        scheduledAt: {type: string}
        createdAt: {type: string}
        startedAt: {type: string}
        endedAt: {type: string}
        completions: {type: integer}
        succeeded: {type: integer}
        failed: {type: integer}
        gang: {type: boolean}
        after: {type: array, items: {type: integer}, description: The runs that it still waits for}
        stoppedIndexes: {type: array, items: {type: integer}}
        definition:
          type: object
          properties:
            labels: {type: object, additionalProperties: {type: string}}
            cpus: {type: number}
            mem: {type: number}
            gpus: {type: integer}
            timeLimitSeconds: {type: number}
            parallelism: {type: integer}
        running: {type: integer}
        waiting: {type: array, items: {type: string}}
        reasons:
          type: array
          description: 'Why it isn''t as requested, the most important first. Each kind has further fields, which may change'
          items: {type: object, properties: {kind: {type: string}, message: {type: string}}}
        demand:
          description: Under which the master's `/why` lists the tasks that wait
          type: object
          properties:
            frameworkId: {type: string}
            id: {type: string}
        attempts: {type: array, items: {$ref: '#/components/schemas/Attempt'}}
    Attempt:
      type: object
      required: [index, attempt, state]
      properties:
        index: {type: integer}
        attempt: {type: integer}
        state: {type: string}
        taskId: {type: string}
        frameworkId: {type: string}
        agentId: {type: string}
        host: {type: string}
        launchedAt: {type: string}
        startedAt: {type: string}
        endedAt: {type: string}
        exitCode: {type: integer}
        signal: {type: string}
        outOfMemory: {type: boolean}
        cpuSeconds: {type: number}
        peakMemoryBytes: {type: integer}
        gpuSeconds: {type: number}
        outputs: {type: string, description: The digest of a tar archive among the blobs of its namespace}
        logs: {type: string, description: The same of one with stdout and stderr}
        reason: {type: string}
        message: {type: string}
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
              missing: {type: string, description: Only in previews of apps and pods}
    Fetch:
      type: object
      required: [uri]
      properties:
        uri: {type: string}
        extract: {type: boolean}
        executable: {type: boolean}
        cache: {type: boolean}
        destPath: {type: string}
