openapi: 3.1.0
info:
  title: Levada
  version: 0.6.0
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: |
    The REST API of a Levada node: Kafka Connect's own paths, statuses and bodies; `/metrics` and Levada's additions under
    `/v1/`.
    Connector names in paths are percent-encoded (`/`, `%` and spaces included).
    Error bodies from the HTTP layer (unknown path, method or media type) have the form of `Error`, too.
    Where `rest.users.file` is set, every path but those of `/health` requires authentication: 401 without valid credentials, 403 where the user's role does not allow it.
servers:
  - url: http://127.0.0.1:8083
security: [{}, {password: []}, {token: []}]

paths:
  /:
    get:
      operationId: getRoot
      summary: Version of the worker and id of its Kafka cluster
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/ServerInfo"}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /health:
    get:
      operationId: getHealth
      summary: Whether the worker is up and its herder responds
      security: []
      responses:
        "200": {description: Healthy, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
        "503": {description: Starting or the log rejects writes, x-not-provoked: only in the first moments after the start or with a full disk, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
        "500": {description: The herder does not respond, x-not-provoked: a fault inside the process, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}

  /health/live:
    get:
      operationId: getLiveness
      summary: Whether the process is up and needs no restart
      security: []
      responses:
        "200": {description: Up, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
        "503": {description: The log rejects writes until a restart, x-not-provoked: a disk that fails, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}

  /health/ready:
    get:
      operationId: getReadiness
      summary: Whether the worker accepts requests; as /health
      parameters:
        - {name: in_sync, in: query, description: Also return 503 until the node's replicas have caught up after its start, schema: {type: boolean, default: false}}
      security: []
      responses:
        "200": {description: Healthy, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
        "503": {description: Starting or the log rejects writes, x-not-provoked: only in the first moments after the start or with a full disk, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
        "500": {description: The herder does not respond, x-not-provoked: a fault inside the process, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}

  /metrics:
    get:
      operationId: getMetrics
      summary: Metrics in Prometheus' text format
      responses:
        "200": {description: OK, content: {text/plain: {schema: {type: string}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors:
    get:
      operationId: listConnectors
      summary: Names of all connectors, or a map with status and info of each
      parameters:
        - name: expand
          in: query
          description: Repeatable. Unknown values are ignored.
          schema: {type: array, items: {type: string, examples: [status, info]}}
          explode: true
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                oneOf:
                  - {type: array, items: {type: string}}
                  - type: object
                    additionalProperties:
                      type: object
                      properties:
                        status: {$ref: "#/components/schemas/ConnectorStatus"}
                        info: {$ref: "#/components/schemas/ConnectorInfo"}
                      additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: createConnector
      summary: Create a connector
      parameters: [{$ref: "#/components/parameters/replaces"}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/CreateConnector"}}}
      responses:
        "201":
          description: Created
          headers: {Levada-Advice: {$ref: "#/components/headers/Advice"}, Location: {description: URL of the connector, schema: {type: string}}, ETag: {$ref: "#/components/headers/ETag"}, Levada-Finding: {$ref: "#/components/headers/Finding"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorInfo"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "409": {$ref: "#/components/responses/Conflict"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnector
      summary: Configuration, tasks and type of a connector
      responses:
        "200": {description: OK, headers: {ETag: {$ref: "#/components/headers/ETag"}}, content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorInfo"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: deleteConnector
      summary: Delete a connector; its offsets stay
      description: What it leaves behind is then listed at /v1/leftovers.
      parameters:
        - {$ref: "#/components/parameters/ifMatch"}
        - {name: slot_dropped, in: query, description: "The source's replication slot is already gone, so it is not listed", schema: {type: boolean, default: false}}
      responses:
        "204": {description: Deleted}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/config:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorConfig
      summary: Configuration as stored
      responses:
        "200": {description: OK, headers: {ETag: {$ref: "#/components/headers/ETag"}}, content: {application/json: {schema: {$ref: "#/components/schemas/Config"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    put:
      operationId: putConnectorConfig
      summary: Create a connector, or replace its configuration
      parameters: [{$ref: "#/components/parameters/ifMatch"}, {$ref: "#/components/parameters/replaces"}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200": {description: Replaced, headers: {ETag: {$ref: "#/components/headers/ETag"}, Levada-Finding: {$ref: "#/components/headers/Finding"}}, content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorInfo"}}}}
        "201": {description: Created, headers: {Levada-Advice: {$ref: "#/components/headers/Advice"}, ETag: {$ref: "#/components/headers/ETag"}, Levada-Finding: {$ref: "#/components/headers/Finding"}}, content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorInfo"}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    patch:
      operationId: patchConnectorConfig
      summary: Merge keys into the configuration; null deletes a key
      parameters: [{$ref: "#/components/parameters/ifMatch"}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200": {description: Merged, headers: {ETag: {$ref: "#/components/headers/ETag"}, Levada-Finding: {$ref: "#/components/headers/Finding"}}, content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorInfo"}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/status:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorStatus
      summary: State of the connector and its tasks
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorStatus"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/tasks:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: listTasks
      summary: Tasks and their configurations
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [id, config]
                  properties:
                    id: {$ref: "#/components/schemas/TaskId"}
                    config: {$ref: "#/components/schemas/Config"}
                  additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/tasks/{task}/status:
    parameters: [{$ref: "#/components/parameters/connector"}, {$ref: "#/components/parameters/task"}]
    get:
      operationId: getTaskStatus
      summary: State of one task
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/TaskStatus"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/tasks/{task}/restart:
    parameters: [{$ref: "#/components/parameters/connector"}, {$ref: "#/components/parameters/task"}]
    post:
      operationId: restartTask
      summary: Restart one task
      responses:
        "204": {description: Restarted}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/restart:
    parameters: [{$ref: "#/components/parameters/connector"}]
    post:
      operationId: restartConnector
      summary: Restart the connector, and its tasks when asked to
      parameters:
        - {name: includeTasks, in: query, schema: {type: boolean, default: false}}
        - {name: onlyFailed, in: query, schema: {type: boolean, default: false}}
      responses:
        "204": {description: The connector was restarted (neither parameter set)}
        "202": {description: Accepted; what will restart shows RESTARTING, content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorStatus"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/pause:
    parameters: [{$ref: "#/components/parameters/connector"}]
    put:
      operationId: pauseConnector
      summary: Stop moving data, keep the tasks
      responses:
        "202": {description: Accepted}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/resume:
    parameters: [{$ref: "#/components/parameters/connector"}]
    put:
      operationId: resumeConnector
      summary: Run again from PAUSED or STOPPED
      responses:
        "202": {description: Accepted}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/stop:
    parameters: [{$ref: "#/components/parameters/connector"}]
    put:
      operationId: stopConnector
      summary: Shut the tasks down and remove their configurations; offsets may then be changed
      responses:
        "204": {description: Stopped}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/topics:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getTopics
      summary: Topics the connector has used; an unknown connector has none
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                minProperties: 1
                maxProperties: 1
                additionalProperties:
                  type: object
                  required: [topics]
                  properties: {topics: {type: array, items: {type: string}}}
                  additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/topics/reset:
    parameters: [{$ref: "#/components/parameters/connector"}]
    put:
      operationId: resetTopics
      summary: Forget the topics used so far
      responses:
        "202": {description: Accepted}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connectors/{connector}/offsets:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getOffsets
      summary: Committed offsets of a source or sink
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Offsets"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    patch:
      operationId: alterOffsets
      summary: Change offsets of a stopped connector; a null offset resets that partition
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Offsets"}}}
      responses:
        "200": {description: Altered, content: {application/json: {schema: {$ref: "#/components/schemas/Message"}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "500": {description: The connector rejected the offsets, x-not-provoked: depends on the connector, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: resetOffsets
      summary: Reset all offsets of a stopped connector
      parameters:
        - {name: force, in: query, description: "Also reset a mirror's source that holds a table, whose rows then overwrite its copy", schema: {type: boolean, default: false}}
      responses:
        "200": {description: Reset, content: {application/json: {schema: {$ref: "#/components/schemas/Message"}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connector-plugins:
    get:
      operationId: listPlugins
      summary: Connector classes, or all plugins
      parameters:
        - {name: connectorsOnly, in: query, schema: {type: boolean, default: true}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [class, type]
                  properties:
                    class: {type: string}
                    type: {enum: [source, sink, converter, header_converter, transformation, predicate]}
                    version: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connector-plugins/{plugin}/config:
    parameters: [{$ref: "#/components/parameters/plugin"}]
    get:
      operationId: getPluginConfig
      summary: Keys of a plugin
      parameters:
        - {name: version, in: query, schema: {type: string}, description: "Version of the plugin (KIP-891): exact, in brackets, or `latest`"}
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ConfigDefinition"}}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /connector-plugins/{plugin}/config/validate:
    parameters: [{$ref: "#/components/parameters/plugin"}]
    put:
      operationId: validateConfig
      summary: Validate a configuration; every error of every key at once
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200":
          description: The result of the validation
          content:
            application/json:
              schema:
                type: object
                required: [name, error_count, groups, configs]
                properties:
                  name: {type: string}
                  error_count: {type: integer, minimum: 0}
                  groups: {type: array, items: {type: string}}
                  configs:
                    type: array
                    items:
                      type: object
                      required: [definition, value]
                      properties:
                        definition: {$ref: "#/components/schemas/ConfigDefinition"}
                        value: {$ref: "#/components/schemas/ConfigValue"}
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /admin/loggers:
    get:
      operationId: listLoggers
      summary: Loggers with a level of their own
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: object, additionalProperties: {$ref: "#/components/schemas/Logger"}}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /admin/loggers/{logger}:
    parameters: [{$ref: "#/components/parameters/logger"}]
    get:
      operationId: getLogger
      summary: Level of one logger
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Logger"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    put:
      operationId: setLogger
      summary: Set the level of a logger and those below it
      parameters:
        - {name: scope, in: query, schema: {enum: [worker, cluster], default: worker}}
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [level], properties: {level: {type: string}}}}}
      responses:
        "200": {description: Names of the loggers that were set (scope worker), content: {application/json: {schema: {type: array, items: {type: string}}}}}
        "204": {description: Set (scope cluster)}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /openapi.yaml:
    get:
      operationId: getOpenApi
      summary: This document
      responses:
        "200": {description: OK, content: {application/yaml: {schema: {type: string}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/routes:
    get:
      operationId: listRoutes
      summary: Every path that this server serves, with its methods
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [path, methods]
                  properties:
                    path: {type: string}
                    methods: {type: array, items: {enum: [GET, PUT, POST, PATCH, DELETE]}}
                  additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/plugins/{plugin}/schema:
    parameters: [{$ref: "#/components/parameters/plugin"}]
    get:
      operationId: getPluginSchema
      summary: The configuration of a connector, converter, transform or predicate as a JSON Schema (draft 2020-12)
      parameters:
        - {name: file, in: query, description: "Describe a connector file, with `name` and `config`", schema: {type: boolean, default: false}}
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: object, required: [$schema, properties]}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/drafts/describe:
    post:
      operationId: describeDraft
      summary: The defaults, secrets and findings of an unfinished configuration, without a connection to its servers
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [defaults, fitting_preset, labelled_keys, secret_keys, findings]
                properties:
                  defaults: {type: object, additionalProperties: {type: string}, description: What the preset and the worker supply for absent keys}
                  profile: {$ref: "#/components/schemas/Profile"}
                  fitting_preset: {type: [string, "null"], description: The preset for a new connector of this class with these topics}
                  labelled_keys: {type: array, items: {type: string}, description: The connector's own keys that have a display name}
                  secret_keys: {type: array, items: {type: string}, description: The given keys whose values are or contain a secret}
                  findings: {type: array, items: {$ref: "#/components/schemas/ConfigFinding"}}
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/drafts/pipeline:
    post:
      operationId: checkDraftPipeline
      summary: Check a new pipeline's name, and that its source would not read its sink's files, without contacting their servers
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              properties:
                name: {type: string, description: "The name of its topic, or the prefix of its topics"}
                source: {anyOf: [{$ref: "#/components/schemas/ConfigInput"}, {type: "null"}], description: With the connector's name}
                sink: {anyOf: [{$ref: "#/components/schemas/ConfigInput"}, {type: "null"}], description: With the connector's name}
              additionalProperties: false
      responses:
        "200": {$ref: "#/components/responses/Findings"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/drafts/secrets:
    post:
      operationId: listDraftSecrets
      summary: The keys of a configuration whose values must not be shown, also if its plugins are missing
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [secret_keys]
                properties:
                  secret_keys: {type: array, items: {type: string}}
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/drafts/preparation:
    post:
      operationId: getDraftPreparation
      summary: The script that prepares the database of a PostgreSQL CDC source, as `levada prepare` prints it
      description: Connects to nothing, and resolves no placeholder.
      parameters:
        - {name: functions, in: query, description: Whether it installs functions through which the role publishes tables, schema: {type: boolean, default: false}}
        - {name: schema, in: query, description: A schema whose tables the functions accept; can be repeated, schema: {type: string}}
        - {name: schema_pattern, in: query, description: A regular expression for such schemas; can be repeated, schema: {type: string}}
        - {name: event_trigger, in: query, description: "Whether it installs an event trigger that keeps published tables writable. With `functions`, it also publishes new tables", schema: {type: boolean, default: false}}
        - {name: role, in: query, description: The role to use instead of database.user, schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [sql]
                properties:
                  sql: {type: string}
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/drafts/tables:
    post:
      operationId: listDraftTables
      summary: Connect with a CDC source's configuration, and list the tables that it selects
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200":
          description: OK
          x-not-provoked: needs a database
          content:
            application/json:
              schema:
                type: array
                items: {$ref: "#/components/schemas/TableChoice"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/preview:
    post:
      operationId: previewConnector
      summary: The first records of a configuration as read, after each transform, and as they would be written
      description: Has no side effects. Secrets are hidden in the response. Needs the role admin.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [config]
              properties:
                name: {type: string}
                config: {$ref: "#/components/schemas/ConfigInput"}
                limit: {type: integer, minimum: 1, maximum: 1000, description: "Default: 10, or all of `input`"}
                input:
                  description: Records to use instead of reading. A key or value with exactly the members `schema` and `payload` has that schema.
                  type: array
                  items: {$ref: "#/components/schemas/PreviewRecord"}
              additionalProperties: false
      responses:
        "200":
          description: OK, even if records fail
          content:
            application/json:
              schema:
                type: object
                required: [kind, truncated, notes, records, writes]
                properties:
                  kind: {enum: [source, sink]}
                  truncated: {type: boolean, description: Whether the time or size limit ended the preview}
                  notes: {type: array, items: {type: string}}
                  records:
                    type: array
                    items:
                      type: object
                      required: [input, steps, output, error]
                      properties:
                        input: {$ref: "#/components/schemas/PreviewRecord"}
                        types: {type: object, additionalProperties: {type: string}, description: "The schema's name, or else the type, of each field of the input's value"}
                        times:
                          type: object
                          description: "The fields of the input's value that are dates or times"
                          additionalProperties:
                            type: object
                            required: [type, unit_ns]
                            properties:
                              type: {type: string, enum: [date, time, timestamp, timestamptz]}
                              unit_ns: {description: "The nanoseconds of one unit, or null if the values are not numbers"}
                        steps:
                          type: array
                          items:
                            type: object
                            required: [transform, type, outcome, record, error]
                            properties:
                              transform: {type: string}
                              type: {type: string}
                              outcome: {enum: [changed, unchanged, skipped, dropped, failed]}
                              record: {oneOf: [{$ref: "#/components/schemas/PreviewRecord"}, {type: "null"}]}
                              error: {type: [string, "null"]}
                            additionalProperties: false
                        output: {oneOf: [{$ref: "#/components/schemas/PreviewRecord"}, {type: "null"}]}
                        error: {type: [string, "null"]}
                      additionalProperties: false
                  writes:
                    type: array
                    items:
                      type: object
                      required: [records, target, detail, error]
                      properties:
                        records: {type: array, items: {type: integer, minimum: 0}, description: Indexes into `records`}
                        target: {type: string, description: "Topic, table, object, file or URL"}
                        detail: {type: string}
                        error: {type: [string, "null"]}
                      additionalProperties: false
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "409": {description: Too many previews are running, x-not-provoked: too many previews at the same time, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "500":
          description: The source or the topics could not be read, or the connector or a transform hung or panicked
          x-not-provoked: it needs a failing connector
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/plugins:
    get:
      operationId: listPluginOrigins
      summary: Plugins with their origin, and rejected files of the plugin path with the reason
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [plugins, components, superseded, refused]
                properties:
                  plugins: {type: array, items: {$ref: "#/components/schemas/LoadedPlugin"}, description: Connectors}
                  path: {type: array, items: {type: string}, description: "The entries of the node's plugin.path"}
                  components:
                    type: array
                    items: {$ref: "#/components/schemas/LoadedPlugin"}
                    description: Transforms, predicates and converters of libraries and jars
                  superseded:
                    type: array
                    items:
                      type: object
                      required: [class, version, location, by]
                      properties:
                        class: {type: string}
                        version: {type: string}
                        location: {type: [string, "null"]}
                        by: {type: [string, "null"]}
                        program: {type: boolean, description: True for a program; otherwise absent}
                      additionalProperties: false
                  refused:
                    type: array
                    items:
                      type: object
                      required: [path, reason]
                      properties: {path: {type: string}, reason: {type: string}}
                      additionalProperties: false
                additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/plugins/reload:
    post:
      operationId: reloadPlugins
      summary: Load new, replaced and removed libraries and jars, and restart the connectors that use them
      description: >-
        Affects only the worker that receives the request; in a cluster, send it to each. The response comes when the restarts have
        begun. A file that cannot be used is reported as a change with a reason, and restarts nothing.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [worker, changes, restarted]
                properties:
                  worker: {type: string, description: The URL of the worker that has reloaded}
                  changes:
                    type: array
                    items:
                      type: object
                      required: [path, change, classes, reason]
                      properties:
                        path: {type: string}
                        change: {enum: [added, replaced, removed, failed, restart_required]}
                        classes: {type: array, items: {type: string}}
                        reason: {type: [string, "null"], description: Why the change has no effect}
                      additionalProperties: false
                  restarted: {type: array, items: {type: string}, description: The connectors that restart on this worker}
                additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connector-plugins/{plugin}/config/validate:
    parameters: [{$ref: "#/components/parameters/plugin"}]
    put:
      operationId: findInConfig
      summary: Validate a configuration, with warnings as well as errors
      parameters:
        - {name: all, in: query, description: "Whether the connector's notes accompany errors, which takes another login", schema: {type: boolean, default: false}}
        - {name: strict, in: query, description: "Whether everything is an error that a save would reject, that would stop a table, or that fails to hide data", schema: {type: boolean, default: false}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200": {$ref: "#/components/responses/Findings"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors:
    get:
      operationId: listConnectorHealth
      summary: All connectors at a glance, with their derived health and its causes
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, type, health, since, causes, findings, tasks, records_per_second, lag, dead_letters]
                  properties:
                    name: {type: string}
                    type: {enum: [source, sink, unknown]}
                    health: {enum: [STARTING, HEALTHY, PAUSED, STOPPED, DEGRADED, STALLED, FAILED]}
                    since: {type: [integer, "null"], description: "since when, in milliseconds since 1970"}
                    causes: {type: array, items: {type: string}}
                    cause_kinds: {$ref: "#/components/schemas/CauseKinds"}
                    findings: {type: array, items: {type: string}, description: Warnings that do not affect the health}
                    problems: {$ref: "#/components/schemas/Problems"}
                    tasks: {type: integer, minimum: 0}
                    records_per_second: {type: [number, "null"], description: over the last 10 s}
                    lag: {type: [integer, "null"], description: Records that a sink's group has not committed}
                    dead_letters: {type: [string, "null"], description: topic of its dead letter queue}
                    unsent_dead_letters: {type: [integer, "null"], description: Records in that queue that have not been resent}
                    changed_tables: {type: integer, minimum: 0, description: The tables that a source reports as changed without row events}
                    class: {type: string}
                    topics: {type: array, items: {type: string}, description: The topics that it reads or has written}
                    progress: {$ref: "#/components/schemas/SnapshotProgress"}
                    placement: {enum: [static, dylib, process, java, null], description: Where it runs; null if the worker lacks its class}
                    location: {type: [string, "null"], description: The library or jar of its class}
                  additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/health:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorHealth
      summary: Derived health with its causes, beside Connect's own states
      parameters:
        - {name: refresh, in: query, schema: {type: boolean, default: false}, description: "Wait until the reports cover every repair that has ended. Refresh a source before its sinks."}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, health, causes, findings, lag, tasks]
                properties:
                  name: {type: string}
                  health: {enum: [STARTING, HEALTHY, PAUSED, STOPPED, DEGRADED, STALLED, FAILED]}
                  revision:
                    type: [string, "null"]
                    description: The ETag, without its quotes, of the configuration with which all tasks have started; null during a change, and if that is not known
                  is_changing: {type: boolean, description: "Whether some worker has yet to apply the last change, resumption or restart"}
                  causes: {type: array, items: {type: string}}
                  cause_kinds: {$ref: "#/components/schemas/CauseKinds"}
                  findings: {type: array, items: {type: string}, description: Warnings that do not affect the health}
                  problems: {$ref: "#/components/schemas/Problems"}
                  explanations: {$ref: "#/components/schemas/Explanations"}
                  circumstances:
                    type: object
                    description: What the explanations depend on besides the reports
                    properties:
                      is_source: {type: boolean}
                      sources: {type: array, items: {type: string}, description: The CDC sources whose topics a sink reads}
                      is_restarted: {type: boolean, description: Whether the worker restarts by itself what has failed}
                      rejected_key: {type: [string, "null"], description: The key whose password a server has rejected}
                      is_password_rejected: {type: boolean, description: Also if the password comes from a config provider}
                      is_access_denied: {type: boolean, description: Whether a permission or an access rule has made it fail}
                      address: {type: [string, "null"], description: "Where its data is, without credentials"}
                      store_url: {type: [string, "null"], description: "The server of its object store, unless that is the cloud's own"}
                      is_unused: {type: boolean, description: Whether it is known to have moved no record so far}
                      is_resynchronizing: {type: boolean, description: Whether a resynchronization of this source is running that a user has requested}
                      unreadable_records:
                        type: array
                        description: The records at which the converters of a sink's tasks have failed
                        items:
                          type: object
                          properties: {converter_key: {type: string}, topic: {type: string}, partition: {type: integer}, offset: {type: integer}}
                  dismissed: {type: array, items: {type: string}, description: The ids of the dismissed problems}
                  lag: {type: [integer, "null"], description: "Records that a sink's group has not committed, also while no task runs"}
                  unsent_dead_letters: {type: [integer, "null"], description: Records in its dead letter queue that have not been resent}
                  changed_tables: {type: integer, minimum: 0, description: The tables that a source reports as changed without row events}
                  progress: {$ref: "#/components/schemas/SnapshotProgress"}
                  placement: {enum: [static, dylib, process, java, null], description: Where it runs; null if the worker lacks its class}
                  location: {type: [string, "null"], description: The library or jar of its class}
                  verification:
                    type: [object, "null"]
                    description: The result of a sink's last verification
                    properties: {verdict: {enum: [equal, different, inconclusive, not_verifiable]}, finished_ms: {type: integer}}
                  tasks:
                    type: array
                    items:
                      type: object
                      required: [id, ms_since_progress, call, ms_in_call, lag, in_flight_bytes, guarantee]
                      properties:
                        id: {type: integer, minimum: 0}
                        ms_since_progress: {type: integer, minimum: 0}
                        call: {type: [string, "null"]}
                        ms_in_call: {type: [integer, "null"]}
                        lag: {type: [integer, "null"]}
                        in_flight_bytes: {type: [integer, "null"]}
                        guarantee: {enum: [exactly_once, at_least_once, null], description: "The delivery guarantee of a source task; null for a sink, and before the task has started"}
                      additionalProperties: false
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/findings:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorFindings
      summary: Validate the stored configuration again, with warnings as well as errors
      responses:
        "200": {$ref: "#/components/responses/Findings"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/dismissals/{finding}:
    parameters:
      - {$ref: "#/components/parameters/connector"}
      - {name: finding, in: path, required: true, description: The id of a problem in the connector's health, schema: {type: string}}
    put:
      operationId: dismissFinding
      summary: Hide a finding or a known gap
      responses:
        "204": {description: Dismissed}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: restoreFinding
      summary: Show a dismissed problem again
      responses:
        "204": {description: Restored}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/lost-records:
    parameters: [{$ref: "#/components/parameters/connector"}]
    delete:
      operationId: acknowledgeLostRecords
      summary: Acknowledge the lost records that a sink has skipped, so that they no longer affect its health
      responses:
        "204": {description: Acknowledged}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/progress:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorProgress
      summary: The progress that the tasks on this node report
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, lag_records, tasks]
                properties:
                  name: {type: string}
                  lag_records: {type: [integer, "null"], description: "Records that a sink's group has not committed, also while no task runs"}
                  topic_records: {type: [object, "null"], additionalProperties: {type: integer}, description: The records of each topic since the tasks have started; null unless all of them run on one worker}
                  tasks:
                    type: array
                    items:
                      type: object
                      required: [id, ms_since_progress, lag_records, in_flight_bytes, told_at, progress]
                      properties:
                        id: {type: integer, minimum: 0}
                        ms_since_progress: {type: integer, minimum: 0}
                        lag_records: {type: [integer, "null"], description: sinks}
                        in_flight_bytes: {type: [integer, "null"]}
                        told_at: {type: [integer, "null"], description: milliseconds since 1970}
                        activity: {$ref: "#/components/schemas/Activity"}
                        applied:
                          type: [object, "null"]
                          description: The moment of the source that a mirror's sink has committed last, if it applies whole transactions
                          required: [position, time_ms, in_step, are_others_in_step]
                          properties:
                            position: {type: string}
                            time_ms: {type: integer}
                            in_step: {type: object, additionalProperties: {type: boolean}, description: "For each topic, whether its table shows that moment"}
                            are_others_in_step: {type: boolean, description: Whether the tables of the topics that are not listed show it}
                          additionalProperties: false
                        progress:
                          type: [object, "null"]
                          required: [phase, percent, tables, rows, eta_ms, lag_ms, lag_bytes, items, gauges]
                          properties:
                            phase: {type: string, description: "snapshot, incremental snapshot, streaming; done after a snapshot-only run"}
                            percent: {type: [number, "null"], minimum: 0, maximum: 100}
                            tables: {$ref: "#/components/schemas/Done"}
                            rows: {$ref: "#/components/schemas/Done"}
                            eta_ms: {type: [integer, "null"]}
                            lag_ms: {type: [integer, "null"]}
                            lag_bytes: {type: [integer, "null"]}
                            items:
                              type: array
                              items:
                                type: object
                                required: [name, rows, finished]
                                properties:
                                  name: {type: string}
                                  rows: {$ref: "#/components/schemas/Done"}
                                  finished: {type: boolean}
                                additionalProperties: false
                            gauges:
                              type: array
                              description: the task's own gauges, also in `/metrics` as `levada_connect_task_NAME`
                              items:
                                type: object
                                required: [name, labels, value]
                                properties:
                                  name: {type: string}
                                  labels: {type: object, additionalProperties: {type: string}}
                                  value: {type: integer}
                                additionalProperties: false
                          additionalProperties: false
                      additionalProperties: false
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/events:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorEvents
      summary: What happened to a connector on this node, oldest first
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, events]
                properties:
                  name: {type: string}
                  events:
                    type: array
                    items:
                      type: object
                      required: [timestamp, kind, task, text]
                      properties:
                        timestamp: {type: integer, description: milliseconds since 1970}
                        kind: {type: string}
                        task: {type: [integer, "null"]}
                        text: {type: string}
                      additionalProperties: false
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/history:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConfigHistory
      summary: The current configuration and up to 10 earlier ones, oldest first
      description: Secrets are always redacted. Deleting the connector deletes its history.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, versions]
                properties:
                  name: {type: string}
                  versions:
                    type: array
                    items:
                      type: object
                      required: [version, timestamp, config, changed, differs]
                      properties:
                        version: {type: integer, description: counts from 1}
                        timestamp: {type: integer, description: milliseconds since 1970}
                        config: {$ref: "#/components/schemas/Config"}
                        changed: {type: array, items: {type: string}, description: the keys that differ from the previous version}
                        differs: {type: array, items: {type: string}, description: the keys that differ from the current version}
                        reveals: {type: array, items: {$ref: "#/components/schemas/Reveal"}, description: what a rollback to it would reveal}
                      additionalProperties: false
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/definition:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorDefinition
      summary: The configuration and the requested state, whatever the status is
      responses:
        "200":
          description: OK
          headers: {ETag: {$ref: "#/components/headers/ETag"}}
          content:
            application/json:
              schema:
                type: object
                required: [name, type, class, state, config]
                properties:
                  name: {type: string}
                  type: {type: string, enum: [source, sink, unknown]}
                  class: {type: string, description: "the full name, if `connector.class` is an alias"}
                  state: {type: string, enum: [RUNNING, PAUSED, STOPPED]}
                  config: {$ref: "#/components/schemas/Config"}
                  sources:
                    description: for a sink, the sources that write one of its topics or declare that they will
                    type: array
                    items: {type: string}
                  profile: {$ref: "#/components/schemas/Profile"}
                  preset_defaults:
                    description: the values that `preset` gives to the keys that `config` lacks
                    type: object
                    additionalProperties: {type: string}
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/leftovers:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorLeftovers
      summary: What a deletion would leave on the connector's servers, with the statements that remove it safely
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [leftovers]
                properties:
                  leftovers: {$ref: "#/components/schemas/Problems"}
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/compare:
    parameters: [{$ref: "#/components/parameters/connector"}]
    post:
      operationId: compareConfig
      summary: Which of the given values equal the stored ones, including secrets; changes nothing, and needs the role admin
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Config"}}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema: {type: object, required: [equal], properties: {equal: {type: array, items: {type: string}}}, additionalProperties: false}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/reveals:
    parameters: [{$ref: "#/components/parameters/connector"}]
    post:
      operationId: listReveals
      summary: The masks and exclusions that a save of this configuration would end; changes nothing
      description: The list is empty if the source's database shows that the save reveals no column.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConfigInput"}}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema: {type: object, required: [reveals], properties: {reveals: {type: array, items: {$ref: "#/components/schemas/Reveal"}}}, additionalProperties: false}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/diagnostics:
    get:
      operationId: getDiagnostics
      summary: This node's settings and recent log lines, without secrets; needs the role admin
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [settings, log]
                properties:
                  settings:
                    type: object
                    additionalProperties: {type: object, required: [value, source], properties: {value: {type: string}, source: {type: string}}}
                  log:
                    type: array
                    items:
                      type: object
                      required: [timestamp, level, target, connector, task, text]
                      properties:
                        timestamp: {type: integer, description: milliseconds since 1970}
                        level: {type: string}
                        target: {type: string}
                        connector: {type: [string, "null"]}
                        task: {type: [integer, "null"]}
                        text: {type: string}
                      additionalProperties: false
                additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/rollback:
    parameters: [{$ref: "#/components/parameters/connector"}]
    post:
      operationId: rollBackConfig
      summary: Validate and store an earlier configuration again, with the secrets that it had
      parameters: [{$ref: "#/components/parameters/ifMatch"}]
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [version], properties: {version: {type: integer}}, additionalProperties: false}}}
      responses:
        "200": {description: Replaced, headers: {ETag: {$ref: "#/components/headers/ETag"}, Levada-Finding: {$ref: "#/components/headers/Finding"}}, content: {application/json: {schema: {$ref: "#/components/schemas/ConnectorInfo"}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/snapshot:
    parameters: [{$ref: "#/components/parameters/connector"}]
    post:
      operationId: executeSnapshot
      summary: Start a snapshot of tables while the source keeps streaming; see `progress`
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [data-collections]
              properties:
                data-collections: {type: array, minItems: 1, items: {type: string}, description: "tables, as regular expressions of `schema.table`"}
                additional-conditions:
                  type: array
                  items:
                    type: object
                    required: [data-collection, filter]
                    properties:
                      data-collection: {type: string}
                      filter: {type: string, description: "an SQL condition; for `blocking` a whole query too"}
                type: {type: string, enum: [incremental, blocking], default: incremental, description: "`blocking`: streaming pauses meanwhile"}
                surrogate-key: {type: string}
              additionalProperties: false
      responses:
        "202": {$ref: "#/components/responses/Signalled"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/NotRunning"}
        "501": {$ref: "#/components/responses/NoSignals"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/snapshot/{action}:
    parameters:
      - {$ref: "#/components/parameters/connector"}
      - {name: action, in: path, required: true, description: "`pause`, `resume` or `stop`; anything else is 404", schema: {type: string, enum: [pause, resume, stop]}}
    post:
      operationId: changeSnapshot
      summary: Pause, resume or stop an incremental snapshot
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                data-collections: {type: array, items: {type: string}, description: "`stop`: only these tables; all without it"}
                type: {type: string, enum: [incremental], description: a blocking snapshot cannot be paused or stopped}
              additionalProperties: false
      responses:
        "202": {$ref: "#/components/responses/Signalled"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/NotRunning"}
        "501": {$ref: "#/components/responses/NoSignals"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/files:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getFiles
      summary: Where a directory sink, a sink to a bucket or an Iceberg sink with a preset has written each topic, according to its offsets
      responses:
        "200":
          description: OK
          x-not-provoked: test_ui_wizard.py checks it
          content:
            application/json:
              schema:
                type: object
                required: [location, tables]
                properties:
                  location: {type: string, description: "The directory, bucket or warehouse"}
                  tables:
                    type: array
                    items:
                      type: object
                      required: [topic, table, has_data, folder, last_file, query, queries_current_rows]
                      properties:
                        topic: {type: string}
                        table: {type: [string, "null"], description: Its table in a CDC source}
                        has_data: {type: boolean, description: Whether the sink is known to have written any of its records}
                        folder: {type: [string, "null"], description: Null until it has files}
                        last_file:
                          type: [object, "null"]
                          required: [name, completed_ms]
                          properties:
                            name: {type: string, description: Relative to the location}
                            completed_ms: {type: integer}
                          additionalProperties: false
                        query: {type: [string, "null"], description: For DuckDB}
                        queries_current_rows: {type: boolean, description: Otherwise the query returns all records}
                      additionalProperties: false
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/sql:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getSinkSql
      summary: A DuckDB script that creates a view for each table or topic of a sink of Parquet, JSON or Iceberg
      parameters:
        - {name: source, in: query, description: Only the topics of this source connector, schema: {type: string}}
        - {name: as_of, in: query, description: "A time with a zone in RFC 3339, or `complete` for the sink's moment. The view of a table without a true result fails", schema: {type: string}}
        - {name: rows, in: query, description: "Which rows each view has. Only `current` can have `as_of`", schema: {enum: [current, versions, with-deleted]}}
        - {name: unite_schemas, in: query, description: "Also unites the tables of one name across schemas, with the column `__schema`", schema: {type: boolean}}
        - {name: table, in: query, description: "Only the view of the table with this qualified name, or else of this topic", schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Views"}
        "400": {$ref: "#/components/responses/NoMoment"}
        "409": {$ref: "#/components/responses/NoMomentYet"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/moment:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getMoment
      summary: The newest commit of the database that the tables of a sink with preset=changes show together
      parameters:
        - {name: sink, in: query, description: "The sink, if the connector is its source", schema: {type: string}}
        - {name: served, in: query, description: "Fail with 409 unless the catalog serves this moment of current tables, or a later one", schema: {type: boolean}}
      responses:
        "200":
          description: OK
          x-not-provoked: test_moments.py checks it
          content: {application/json: {schema: {$ref: "#/components/schemas/SinkMoment"}}}
        "400": {$ref: "#/components/responses/NoMoment"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/NoMomentYet"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/complete-periods:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getCompletePeriods
      summary: The past times for which a sink's changes give the rows of a source's tables
      parameters:
        - {name: sink, in: query, required: true, description: A sink of Parquet files or Iceberg histories, schema: {type: string}}
      responses:
        "200":
          description: The tables, by their topics
          content:
            application/json:
              schema:
                type: object
                additionalProperties:
                  type: object
                  required: [periods, is_open, has_unrecorded_past]
                  properties:
                    periods: {type: array, items: {type: array, items: {type: integer}}, description: "The first and the last time of each, in milliseconds since the epoch"}
                    is_open: {type: boolean, description: Whether the last period continues}
                    has_unrecorded_past: {type: boolean, description: Whether the table was complete when the record began}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/freshness:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getFreshness
      summary: How current each table of a sink with a preset is, or for a source, each table in all such sinks
      parameters:
        - {name: served, in: query, description: "An Iceberg sink. Its tables are then complete only as far as the catalog serves them", schema: {type: string}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [sink, table, current_as_of_ms, age_ms, waits_for]
                  properties:
                    sink: {type: string}
                    table: {type: string}
                    flow: {$ref: "#/components/schemas/TableFlow"}
                    content: {$ref: "#/components/schemas/TableContent"}
                    reasons: {type: array, items: {$ref: "#/components/schemas/TableReason"}, description: The most important first}
                    current_as_of_ms: {type: [integer, "null"], description: The copy has every change up to this time; null without evidence}
                    age_ms: {type: integer, description: "The age of that time, or else how long there has been no evidence; 0 during the first read"}
                    waits_for: {enum: [upstream, source, read, comparison, sink, null], description: Only beyond the sink's freshness.max.age.ms}
                    cause: {type: string, description: The change that waits for a comparison}
                  additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/table-changes:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getTableChanges
      summary: The tables that a CDC source reports as changed without row events
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [table, causes, notices, outdated_sinks, remarks, is_automatic, needs_confirmation]
                  properties:
                    table: {type: string}
                    causes: {type: array, items: {type: string}, description: The changes that a resynchronization corrects}
                    notices: {type: array, items: {type: string}, description: What no resynchronization corrects}
                    outdated_sinks: {type: array, items: {type: string}}
                    remarks: {type: array, items: {type: string}, description: What is known of the copies in other sinks}
                    is_automatic: {type: boolean, description: The worker is correcting it by itself}
                    needs_confirmation: {type: boolean, description: The source holds it until a user resynchronizes it}
                    max_deletes: {type: [integer, "null"], description: "The limit of deletes that its resynchronization needs, if the default is too low"}
                  additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/table-changes/dismiss:
    parameters: [{$ref: "#/components/parameters/connector"}]
    post:
      operationId: dismissTableChanges
      summary: Close the reports of changed tables without correcting their copies
      requestBody:
        required: false
        content: {application/json: {schema: {$ref: "#/components/schemas/Dismissal"}}}
      responses:
        "200":
          description: The dismissed tables
          content: {application/json: {schema: {$ref: "#/components/schemas/Dismissal"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/resync:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getResync
      parameters: [{$ref: "#/components/parameters/run"}]
      summary: The progress or result of the source's latest resynchronization on its worker
      responses:
        "200":
          description: OK
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Resync"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: startResync
      summary: Send a CDC source's tables again, and repair their copies
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                tables: {type: array, items: {type: string}, description: "tables or their topics; all reported tables without it"}
                all: {type: boolean, description: "all captured tables; beyond 1,000, only with dry_run"}
                max_deletes: {type: [integer, "null"], description: "for each copy; 1 % of its rows without it, or all if the table has lost rows"}
                dry_run: {type: boolean}
                cautious: {type: boolean, description: "Reject a table with a hazard, and one with needs_no_limit unless max_deletes is 2^64-1"}
                rename_topic: {type: boolean, description: "Move renamed tables to the topics of their present names. Consumers must switch topics, and each table's past begins again"}
              additionalProperties: false
      responses:
        "200":
          description: The plan of a dry run
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Resync"}}}
        "202":
          description: Started
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Resync"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409":
          description: The source does not run or is being resynchronized, or its worker runs four resynchronizations
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: cancelResync
      parameters: [{$ref: "#/components/parameters/run"}]
      summary: Cancel the source's running resynchronization; a snapshot that has begun continues
      responses:
        "202":
          description: It ends at its next step
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Resync"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/verifications:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getVerification
      parameters: [{$ref: "#/components/parameters/run"}]
      summary: The progress or result of the sink's latest verification
      description: After a restart or a change of the sink's worker, the result has an empty `id`, and only the verdict of each table.
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/Verification"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: startVerification
      summary: Compare a sink's target with its source, and repair it on request
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              properties:
                tables: {type: array, items: {type: string}, description: source or target tables; all without it}
                source: {type: [string, "null"], description: the source connector; all that have written the sink's topics without it}
                ignore_columns: {type: array, items: {type: string}}
                repair: {type: boolean}
                max_deletes: {type: [integer, "null"], description: for each table; 1 % of its rows without it}
                show_values: {type: boolean}
                rows_per_second: {type: [integer, "null"], minimum: 1}
                timeout_ms: {type: [integer, "null"], minimum: 1}
              additionalProperties: false
      responses:
        "202":
          description: Started
          content: {application/json: {schema: {$ref: "#/components/schemas/Verification"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409":
          description: The sink is being verified, or the worker runs four verifications
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: cancelVerification
      parameters: [{$ref: "#/components/parameters/run"}]
      summary: Cancel the sink's running verification
      responses:
        "202":
          description: It ends at its next row or wait
          content: {application/json: {schema: {$ref: "#/components/schemas/Verification"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/metrics:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorMetrics
      summary: Metrics of the last hour, on this node; all lists have the same length, oldest first
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, interval_ms, timestamps, records_per_second, lag, failed_records]
                properties:
                  name: {type: string}
                  interval_ms: {type: integer}
                  timestamps: {type: array, items: {type: integer}}
                  records_per_second: {type: array, items: {type: number}}
                  lag: {type: array, items: {type: [integer, "null"]}}
                  failed_records: {type: array, items: {type: integer}, description: since the entry before}
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/logs:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getConnectorLogs
      summary: The latest lines of this node's log about a connector, oldest first
      parameters:
        - {name: after, in: query, description: "`next` of the last response, to follow the log", schema: {type: integer, minimum: 0}}
        - {name: limit, in: query, schema: {type: integer, default: 500, maximum: 5000}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, lines, next]
                properties:
                  name: {type: string}
                  lines:
                    type: array
                    items:
                      type: object
                      required: [sequence, timestamp, level, task, target, text]
                      properties:
                        sequence: {type: integer}
                        timestamp: {type: integer}
                        level: {enum: [ERROR, WARN, INFO, DEBUG, TRACE]}
                        task: {type: [integer, "null"]}
                        target: {type: string, description: logger}
                        text: {type: string}
                      additionalProperties: false
                  next: {type: integer}
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/dead-letters:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: listDeadLetters
      summary: Dead letter records of a sink, newest first, and their errors
      parameters:
        - {name: error, in: query, description: id of an error, schema: {type: string}}
        - {name: sent, in: query, description: "only records that were resent, or were not", schema: {type: boolean}}
        - {name: limit, in: query, schema: {type: integer, default: 50, maximum: 500}}
        - {name: before, in: query, description: "`before` of the last response, for older records", schema: {type: string}}
        - {name: max_chars, in: query, description: maximum length of a key or value, schema: {type: integer, default: 2000}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [connector, topic, records, looked_at, errors, letters, before]
                properties:
                  connector: {type: string}
                  topic: {type: string}
                  records: {type: integer, description: records in the whole topic}
                  looked_at: {type: integer, description: "records scanned for this response, the newest 10,000 of a partition at most; `errors` counts these"}
                  errors:
                    type: array
                    items:
                      type: object
                      required: [id, exception, stage, message, records, sent, first, last]
                      properties:
                        id: {type: string, description: the same for errors that differ in numbers only}
                        exception: {type: [string, "null"]}
                        stage: {type: [string, "null"]}
                        message: {type: [string, "null"]}
                        records: {type: integer}
                        sent: {type: integer, description: how many of them were resent}
                        first: {type: integer}
                        last: {type: integer}
                      additionalProperties: false
                  letters:
                    type: array
                    items:
                      type: object
                      required: [partition, offset, timestamp, error, exception, stage, message, trace, task, origin, key, value, headers, sent]
                      properties:
                        partition: {type: integer}
                        offset: {type: integer}
                        timestamp: {type: integer}
                        error: {type: string}
                        exception: {type: [string, "null"]}
                        stage: {type: [string, "null"]}
                        message: {type: [string, "null"]}
                        trace: {type: [string, "null"]}
                        task: {type: [string, "null"]}
                        origin:
                          description: where the record came from
                          type: [object, "null"]
                          required: [topic, partition, offset]
                          properties: {topic: {type: string}, partition: {type: integer}, offset: {type: integer}}
                          additionalProperties: false
                        key: {$ref: "#/components/schemas/Part"}
                        value: {$ref: "#/components/schemas/Part"}
                        headers: {$ref: "#/components/schemas/Headers"}
                        sent: {type: boolean}
                      additionalProperties: false
                  before: {type: [string, "null"]}
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {description: "The role does not allow the request, or the topic is internal", x-not-provoked: a queue that is the worker's own topic, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/connectors/{connector}/dead-letters/resend:
    parameters: [{$ref: "#/components/parameters/connector"}]
    get:
      operationId: getResend
      summary: Progress of the latest resend
      responses:
        "200": {$ref: "#/components/responses/Resend"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: resendDeadLetters
      summary: Resend dead letter records to their original topic, each once
      description: |
        Every consumer of the topic gets these records again, not only this connector. A record is never resent twice,
        even after a crash. For sinks that upsert or delete, and for CDC and compacted topics, a record whose key has
        a later record is skipped.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: One of `all`, `error` and `letters`
              properties:
                all: {type: boolean}
                error: {type: string, description: id of an error}
                letters:
                  type: array
                  items:
                    type: object
                    required: [partition, offset]
                    properties:
                      partition: {type: integer}
                      offset: {type: integer}
                      key: {description: "another key; as in POST /v1/topics/{topic}/records"}
                      value: {description: another value}
                      decoded_value: {type: string, description: "another value in the form of `decoded`, which is written with the record's own format and schema"}
                    additionalProperties: false
                dry_run: {type: boolean, description: only report what would be sent}
                rate: {type: integer, minimum: 1, description: maximum records per second}
                topic: {type: string, description: "the destination, instead of each record's original topic"}
                include_superseded: {type: boolean, description: "Also resend records whose key has a later record, although they overwrite it"}
              additionalProperties: false
      responses:
        "200": {$ref: "#/components/responses/Resend"}
        "202": {$ref: "#/components/responses/Resend"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {description: A resend is already running, x-not-provoked: two requests at the same time, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: stopResend
      summary: Stop the resend after the records in flight
      responses:
        "200": {$ref: "#/components/responses/Resend"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/leftovers:
    get:
      operationId: listLeftovers
      summary: The slots, offsets and topics that deleted connectors have left behind
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/DeletedConnector"}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/leftovers/{connector}:
    parameters: [{$ref: "#/components/parameters/connector"}]
    delete:
      operationId: forgetConnector
      summary: Remove the offsets of a deleted connector, and stop listing its slot and topics
      responses:
        "204":
          description: Removed
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines:
    get:
      operationId: listPipelines
      summary: Each source with its topics and the sinks that read them
      parameters: [{$ref: "#/components/parameters/overviewTables"}, {$ref: "#/components/parameters/overviewState"}, {$ref: "#/components/parameters/overviewFind"}]
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Pipeline"}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines/{pipeline}:
    parameters: [{$ref: "#/components/parameters/pipeline"}]
    get:
      operationId: getPipeline
      summary: A pipeline's connectors, health and tables
      parameters: [{$ref: "#/components/parameters/overviewTables"}, {$ref: "#/components/parameters/overviewState"}, {$ref: "#/components/parameters/overviewFind"}]
      responses:
        "200":
          description: OK
          headers: {ETag: {$ref: "#/components/headers/ETag"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/Pipeline"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    patch:
      operationId: editPipeline
      summary: Check, describe and apply a change of a pipeline's tables, columns, passwords or keys
      description: The sinks are changed before the source. After an error, the request can be repeated.
      parameters: [{$ref: "#/components/parameters/ifMatch"}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/PipelineEdit"}}}
      responses:
        "200":
          description: The applied edit, or the result of a dry run, which may have errors
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineEditPlan"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: removePipeline
      summary: Remove what the plan of the removal lists, and keep the target's data
      description: After an error or an interruption, the request can be repeated.
      parameters:
        - {$ref: "#/components/parameters/ifMatch"}
        - {name: discard_unread, in: query, description: Remove it although a sink has not written all records, schema: {type: boolean, default: false}}
      responses:
        "200":
          description: What was removed, and what stays
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineRemoval"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "409":
          description: There are unread records, and nothing was changed. Or the slot could not be dropped, and the connectors are stopped
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines/{pipeline}/pause:
    parameters: [{$ref: "#/components/parameters/pipeline"}]
    put:
      operationId: pausePipeline
      summary: Pause a pipeline's sinks, and report when retention begins to lose records
      responses:
        "202":
          description: Accepted
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineStateChange"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines/{pipeline}/resume:
    parameters: [{$ref: "#/components/parameters/pipeline"}]
    put:
      operationId: resumePipeline
      summary: Resume a pipeline's connectors, and restart their failed tasks
      responses:
        "202":
          description: Accepted
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineStateChange"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines/{pipeline}/settings:
    parameters: [{$ref: "#/components/parameters/pipeline"}]
    get:
      operationId: getPipelineSettings
      summary: The tables, columns and passwords that an edit can change
      responses:
        "200":
          description: OK
          headers: {ETag: {$ref: "#/components/headers/ETag"}}
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineSettings"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines/{pipeline}/sql:
    parameters: [{$ref: "#/components/parameters/pipeline"}]
    get:
      operationId: getPipelineSql
      summary: A DuckDB script that creates a view of each table's current rows in a sink of Parquet, JSON or Iceberg
      parameters:
        - {name: sink, in: query, description: "By default, the first of `sinks`: the one with the most views, preferring current Iceberg tables unless the views show the past", schema: {type: string}}
        - {name: as_of, in: query, description: "A time with a zone in RFC 3339, or `complete` for the sink's moment. The view of a table without a true result fails", schema: {type: string}}
        - {name: rows, in: query, description: "Which rows each view has. Only `current` can have `as_of`", schema: {enum: [current, versions, with-deleted]}}
        - {name: unite_schemas, in: query, description: "Also unites the tables of one name across schemas, with the column `__schema`", schema: {type: boolean}}
        - {name: table, in: query, description: "Only the view of the table with this qualified name, or else of this topic", schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Views"}
        "400": {$ref: "#/components/responses/NoMoment"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409":
          description: DuckDB cannot read the output of any sink, or of the chosen one, or that has no moment yet
          x-not-provoked: test_views.py checks it
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines/{pipeline}/removal:
    parameters: [{$ref: "#/components/parameters/pipeline"}]
    get:
      operationId: planPipelineRemoval
      summary: What a removal would delete and what it would keep
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineRemoval"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/pipelines/{pipeline}/repair:
    parameters: [{$ref: "#/components/parameters/pipeline"}]
    get:
      operationId: getPipelineRepair
      parameters: [{$ref: "#/components/parameters/run"}]
      summary: The progress or result of the pipeline's latest repair
      description: A repair stops waiting for other operations once nobody has asked for it in two minutes.
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineRepair"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: repairPipeline
      summary: Run the recommended resynchronizations, repairs by key and retries that need no decision of a person
      description: It plans again before each operation. The repairs of one pipeline take turns.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                dry_run: {type: boolean, description: Only return the plan}
                max_deletes: {type: [integer, "null"], description: "for each copy; 1 % of its rows without it, or all if the table has lost rows"}
                confirmed:
                  type: [array, "null"]
                  items: {$ref: "#/components/schemas/RepairItem"}
                  description: "The items of a dry run, beyond which nothing runs; whatever is planned without it"
              additionalProperties: false
      responses:
        "200":
          description: The plan of a dry run
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineRepair"}}}
        "202":
          description: Started
          content: {application/json: {schema: {$ref: "#/components/schemas/PipelineRepair"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409":
          description: The worker runs 64 repairs
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/mirrors:
    get:
      operationId: listMirrors
      summary: All mirrors; a mirror is the connectors NAME-source and NAME-sink with preset=mirror
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Mirror"}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: createMirror
      summary: Check a PostgreSQL, MySQL or MariaDB database and a target, and create the two connectors that mirror it
      description: Repeating a request changes nothing. After an error, neither connector exists.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              allOf:
                - {$ref: "#/components/schemas/MirrorSettings"}
                - type: object
                  required: [source, target]
                  properties:
                    source: {type: string, examples: ["postgres://app@db/shop", "mysql://app@db/shop"]}
                    target: {type: string, examples: ["mysql://copy@my/shop", "sqlite:/srv/shop.db", "iceberg:s3://lake/shop"]}
                    name: {type: [string, "null"], description: The source's database without it}
                    schema_prefix: {type: [string, "null"], description: "What the names of the target's schemas begin with, or those of its tables in MySQL and SQLite"}
                    adopt: {type: boolean, description: Accept target tables that have rows and replace these rows}
                    strict: {type: boolean, description: Reject the mirror if the source could not read or capture one of its tables}
                    source_password: {type: [string, "null"], description: Used if the URL has none}
                    target_password: {type: [string, "null"], description: "The password, secret key or token; used if the URL has none"}
                    directory: {type: [string, "null"], description: What relative paths refer to; they are rejected without it}
                    dry_run: {type: boolean, description: Only run the checks}
              unevaluatedProperties: false
      responses:
        "200":
          description: The result of a dry run, which may have errors, or a mirror that already exists
          content: {application/json: {schema: {$ref: "#/components/schemas/MirrorPlan"}}}
        "201":
          description: Created
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/MirrorPlan"}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/mirrors/{mirror}:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    get:
      operationId: getMirror
      summary: A mirror's health, and each table's state, lag and last verification
      responses:
        "200":
          description: OK
          headers: {ETag: {$ref: "#/components/headers/ETag"}}
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Mirror"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    patch:
      operationId: editMirror
      summary: Check, describe and apply a change of a mirror's settings
      description: The sink is changed before the source. After an error, the request can be repeated.
      parameters: [{$ref: "#/components/parameters/ifMatch"}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              allOf:
                - {$ref: "#/components/schemas/MirrorSettings"}
                - type: object
                  properties:
                    based_on: {type: object, description: The settings as they were read. The edit is rejected if they have changed since}
                    dry_run: {type: boolean, description: Only check and describe the edit}
              unevaluatedProperties: false
      responses:
        "200":
          description: The applied edit, or the result of a dry run, which may have errors
          x-not-provoked: it needs a database
          content:
            application/json:
              schema:
                type: object
                required: [name, effects, findings]
                properties:
                  name: {type: string}
                  effects: {$ref: "#/components/schemas/EditEffects"}
                  findings: {$ref: "#/components/schemas/MirrorFindings"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409":
          description: The settings differ from based_on
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: removeMirror
      summary: Delete a mirror's connectors, slot, publication and topics, and keep its target
      parameters: [{$ref: "#/components/parameters/ifMatch"}]
      responses:
        "200":
          description: Removed
          x-not-provoked: it needs a database
          content:
            application/json:
              schema:
                type: object
                required: [name, leftovers]
                properties:
                  name: {type: string}
                  leftovers: {type: array, items: {type: string}, description: "What could not be removed, each with its fix"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409":
          description: The slot could not be dropped. The connectors are stopped, and the request can be repeated
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/mirrors/{mirror}/pause:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    put:
      operationId: pauseMirror
      summary: Pause a mirror's source and sink
      responses:
        "202":
          description: Accepted
          x-not-provoked: it needs a database
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/mirrors/{mirror}/resume:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    put:
      operationId: resumeMirror
      summary: Resume a mirror's source and sink, and restart their failed tasks
      responses:
        "202":
          description: Accepted
          x-not-provoked: it needs a database
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/mirrors/{mirror}/settings:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    get:
      operationId: getMirrorSettings
      summary: A mirror's selection, rules and schedule, without further keys
      responses:
        "200":
          description: OK
          headers: {ETag: {$ref: "#/components/headers/ETag"}}
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/MirrorSettings"}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/mirrors/{mirror}/migrations:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    get:
      operationId: getMirrorMigrations
      summary: The last 50 migrations, newest first, and at most 5 of each table
      responses:
        "200":
          description: OK
          x-not-provoked: it needs a database
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [table, at_ms, text]
                  properties:
                    table: {type: string}
                    at_ms: {type: integer, description: When the source noticed it}
                    text: {type: string}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/mirrors/{mirror}/source:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    get:
      operationId: getMirrorSource
      summary: The tables' estimated rows and the slot's size, read from the source's database
      responses:
        "200":
          description: OK
          x-not-provoked: it needs a database
          content:
            application/json:
              schema:
                type: object
                required: [slot_bytes, tables]
                properties:
                  slot_bytes: {type: [integer, "null"], description: The WAL that the slot retains; null without a slot}
                  tables: {type: array, items: {$ref: "#/components/schemas/PlannedTable"}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/mirrors/{mirror}/cutover:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    get:
      operationId: getCutoverPlan
      summary: What the target lacks for a cutover, according to both catalogs
      responses:
        "200":
          description: OK
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/CutoverPlan"}}}
        "400": {description: The request or the configuration is invalid; the message names every error, x-not-provoked: it needs a database, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/NoCutover"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: cutOver
      summary: Wait for the source's last commit, set the target's sequences, and retire the sink
      description: It needs a check, and a source whose writers have stopped. The request can be repeated.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                accept: {type: boolean, description: Accept the findings of the last check}
                timeout_ms: {type: [integer, "null"], minimum: 1, maximum: 60000, description: How long to wait for the sink}
      responses:
        "200":
          description: The sink is retired
          x-not-provoked: it needs a database
          content:
            application/json:
              schema:
                type: object
                required: [name, target, retired_ms, was_retired, sequences, next_steps]
                properties:
                  name: {type: string}
                  target: {type: string}
                  retired_ms: {type: integer}
                  was_retired: {type: boolean, description: Whether an earlier request has retired the sink}
                  sequences: {type: integer}
                  next_steps: {$ref: "#/components/schemas/Remedies"}
        "400": {description: The request or the configuration is invalid; the message names every error, x-not-provoked: it needs a database, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/NoCutover"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/mirrors/{mirror}/cutover/check:
    parameters: [{$ref: "#/components/parameters/mirror"}]
    post:
      operationId: checkCutover
      summary: Combine a verification of the sink with a comparison of the catalogs, and remember the result for the cutover
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [verification]
              additionalProperties: false
              properties:
                verification: {type: string, description: The id of a finished verification. One of only some tables adds to the last check}
      responses:
        "200":
          description: The check has passed if it has neither findings nor obstacles
          x-not-provoked: it needs a database
          content: {application/json: {schema: {$ref: "#/components/schemas/CutoverPlan"}}}
        "400": {description: The request or the configuration is invalid; the message names every error, x-not-provoked: it needs a database, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/NoCutover"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/topics:
    get:
      operationId: listTopics
      summary: All topics
      parameters: [{$ref: "#/components/parameters/count"}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, internal, partitions, replicas, records, bytes, remote_bytes, under_replicated, offline]
                  properties:
                    name: {type: string}
                    internal: {type: boolean}
                    partitions: {type: integer}
                    replicas: {type: integer}
                    records: {type: [integer, "null"], description: offsets between start and end}
                    counted_records: {type: integer, description: only with `count`}
                    bytes: {type: [integer, "null"], description: on the disks of the leaders}
                    remote_bytes: {type: [integer, "null"], description: "in the object store, if the topic is tiered"}
                    under_replicated: {type: integer, description: partitions with fewer in-sync replicas than replicas}
                    offline: {type: integer, description: partitions without a leader}
                  additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: createTopic
      summary: Create a topic
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              properties:
                name: {type: string}
                partitions: {type: integer}
                replication_factor: {type: integer}
                configs: {$ref: "#/components/schemas/ConfigInput"}
              additionalProperties: false
      responses:
        "201": {description: Created, content: {application/json: {schema: {$ref: "#/components/schemas/Topic"}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "409": {$ref: "#/components/responses/Conflict"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/topics/{topic}:
    parameters: [{$ref: "#/components/parameters/topic"}]
    get:
      operationId: getTopic
      summary: Partitions and configs of a topic
      parameters: [{$ref: "#/components/parameters/count"}]
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Topic"}}}}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    patch:
      operationId: changeTopic
      summary: Set or remove configs, add partitions
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                partitions: {type: integer, description: more than before}
                configs: {$ref: "#/components/schemas/ConfigInput"}
              additionalProperties: false
      responses:
        "200": {description: Changed, content: {application/json: {schema: {$ref: "#/components/schemas/Topic"}}}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: deleteTopic
      summary: Delete a topic with all its records
      responses:
        "204": {description: Deleted}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/topics/{topic}/records:
    parameters: [{$ref: "#/components/parameters/topic"}]
    get:
      operationId: listRecords
      summary: Records as strings, newest first, or forward from an offset or time
      description: |
        At most one of `from`, `offset`, `timestamp` and `cursor`. A search returns its matches after 2 s at the latest; `looked_at`
        reports how far it has scanned, and the cursors resume from there.
      parameters:
        - {name: partition, in: query, schema: {type: integer}}
        - {name: from, in: query, schema: {enum: [latest, earliest], default: latest}}
        - {name: offset, in: query, schema: {type: integer}}
        - {name: timestamp, in: query, description: "milliseconds since 1970: the first record that is not older", schema: {type: integer}}
        - {name: cursor, in: query, description: "`older` or `newer` of a response", schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, default: 50, maximum: 500}}
        - {name: key, in: query, description: "only records with this key, or with this value in their key's only field", schema: {type: string}}
        - {name: search, in: query, description: "only records with this text in a header, or in the stored or decoded key or value, in any case", schema: {type: string}}
        - {name: filter, in: query, description: "only records for which this CEL expression over `key`, `value`, `headers`, `topic`, `partition` and `timestamp` is true", schema: {type: string}}
        - {name: isolation, in: query, description: "`read_committed` omits aborted records and ends at the first open transaction", schema: {enum: [read_uncommitted, read_committed], default: read_uncommitted}}
        - {name: decode, in: query, description: "add `decoded` to keys and values that have a schema", schema: {type: boolean, default: false}}
        - {name: key_format, in: query, description: "`auto`, or a converter as `string`, `json`, `long`", schema: {type: string, default: auto}}
        - {name: value_format, in: query, schema: {type: string, default: auto}}
        - {name: max_chars, in: query, description: maximum length of a key or value, schema: {type: integer, default: 2000}}
        - {name: wait_ms, in: query, description: how long to wait for a record where there is none, schema: {type: integer, default: 0, maximum: 20000}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [topic, records, looked_at, offline_partitions, older, newer]
                properties:
                  topic: {type: string}
                  records:
                    type: array
                    items:
                      type: object
                      required: [partition, offset, timestamp, key, value, headers]
                      properties:
                        partition: {type: integer}
                        offset: {type: integer}
                        timestamp: {type: integer}
                        key: {$ref: "#/components/schemas/Part"}
                        value: {$ref: "#/components/schemas/Part"}
                        headers: {$ref: "#/components/schemas/Headers"}
                        precedes_rule: {type: boolean, description: present if the record may have values that a mask or an exclusion has hidden since}
                      additionalProperties: false
                  looked_at:
                    type: object
                    required: [records, left, timestamp]
                    properties:
                      records: {type: integer, description: records scanned for this response}
                      left: {type: integer, description: offsets that are left in this direction}
                      timestamp: {type: [integer, "null"], description: of the last record read}
                      filter_errors: {type: integer, description: "records omitted because `filter` failed on them"}
                      filter_error: {type: [string, "null"], description: the first of these errors}
                    additionalProperties: false
                  offline_partitions: {type: array, items: {type: integer}, description: partitions that were not read because they have no reachable leader}
                  older: {type: [string, "null"], description: cursor back in time; null at the start}
                  newer: {type: string, description: cursor forward}
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: produceRecords
      summary: Produce records; responds when they are on disk on every in-sync replica
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [records]
              properties:
                records:
                  type: array
                  items:
                    type: object
                    description: "Keys, values and headers: a string, null, `{\"base64\": TEXT}` for bytes, or any other JSON, which is serialized"
                    properties:
                      key: {}
                      value: {}
                      headers: {type: object}
                      partition: {type: [integer, "null"], description: chosen by the key without it}
                      timestamp: {type: [integer, "null"], description: now without it}
                    additionalProperties: false
              additionalProperties: false
      responses:
        "200":
          description: Written
          content:
            application/json:
              schema:
                type: object
                required: [records]
                properties:
                  records:
                    type: array
                    items:
                      type: object
                      required: [partition, offset]
                      properties: {partition: {type: integer}, offset: {type: integer}}
                      additionalProperties: false
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/groups:
    get:
      operationId: listGroups
      summary: All consumer groups with their lag
      parameters: [{$ref: "#/components/parameters/count"}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, state, topics, lag, connector]
                  properties:
                    name: {type: string}
                    state: {type: string, description: "Stable, Empty, PreparingRebalance, CompletingRebalance, Dead"}
                    topics: {type: integer, description: topics that it has committed offsets of}
                    lag: {type: [integer, "null"]}
                    counted_lag: {type: integer, description: only with `count`}
                    connector: {type: [string, "null"], description: the sink whose group it is}
                  additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/groups/{group}:
    parameters: [{$ref: "#/components/parameters/group"}]
    get:
      operationId: getGroup
      summary: Members and offsets of a group, and its lag in the last hour
      parameters: [{$ref: "#/components/parameters/count"}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, state, assignor, members, offsets, lag, connector, history]
                properties:
                  name: {type: string}
                  state: {type: string}
                  assignor: {type: string}
                  members:
                    type: array
                    items:
                      type: object
                      required: [id, instance, client, host, partitions]
                      properties:
                        id: {type: string}
                        instance: {type: [string, "null"], description: group.instance.id}
                        client: {type: string, description: client.id}
                        host: {type: string}
                        partitions: {type: [array, "null"], items: {type: string}, description: as TOPIC-PARTITION}
                      additionalProperties: false
                  offsets:
                    type: array
                    items:
                      type: object
                      required: [topic, partition, committed, start, end, lag]
                      properties:
                        topic: {type: string}
                        partition: {type: integer}
                        committed: {type: integer}
                        start: {type: [integer, "null"]}
                        end: {type: [integer, "null"]}
                        lag: {type: [integer, "null"]}
                        counted_lag: {type: integer, description: only with `count`}
                      additionalProperties: false
                  lag: {type: integer}
                  connector: {type: [string, "null"]}
                  history:
                    type: object
                    required: [timestamps, lag]
                    properties: {timestamps: {type: array, items: {type: integer}}, lag: {type: array, items: {type: integer}}}
                    additionalProperties: false
                additionalProperties: false
        "404": {$ref: "#/components/responses/NotFound"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: deleteGroup
      summary: Delete a group without members, with its offsets
      responses:
        "204": {description: Deleted}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/groups/{group}/offsets:
    parameters: [{$ref: "#/components/parameters/group"}]
    patch:
      operationId: moveGroupOffsets
      summary: Move the offsets of a group without members
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [to]
              properties:
                to: {description: "`earliest`, `latest`, `{\"timestamp\": MS}`, `{\"offset\": N}` or `{\"shift\": N}`"}
                topic: {type: string, description: only this topic}
                partition: {type: integer, description: only this partition}
                dry_run: {type: boolean, description: only report what would change}
              additionalProperties: false
      responses:
        "200":
          description: Moved, or what would be
          content:
            application/json:
              schema:
                type: object
                required: [offsets]
                properties:
                  offsets:
                    type: array
                    items:
                      type: object
                      required: [topic, partition, before, after]
                      properties:
                        topic: {type: string}
                        partition: {type: integer}
                        before: {type: [integer, "null"]}
                        after: {type: integer}
                      additionalProperties: false
                additionalProperties: false
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/users:
    get:
      operationId: listUsers
      summary: Kafka users, ACLs and REST users, without passwords or hashes; needs the role admin
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [kafka_users, acls, rest_users]
                properties:
                  kafka_users:
                    type: array
                    items:
                      type: object
                      required: [name, mechanisms]
                      properties:
                        name: {type: string}
                        mechanisms: {type: array, items: {enum: [SCRAM-SHA-256, SCRAM-SHA-512]}}
                      additionalProperties: false
                  acls:
                    type: [array, "null"]
                    description: null where the broker has no authorizer
                    items:
                      type: object
                      required: [principal, resource_type, resource_name, pattern_type, operation, permission, host]
                      properties:
                        principal: {type: string, examples: ["User:alice"]}
                        resource_type: {type: string, examples: [TOPIC]}
                        resource_name: {type: string}
                        pattern_type: {enum: [LITERAL, PREFIXED]}
                        operation: {type: string, examples: [READ]}
                        permission: {enum: [ALLOW, DENY]}
                        host: {type: string}
                      additionalProperties: false
                  rest_users:
                    type: [array, "null"]
                    description: the users of this node; null where the node requires no authentication
                    items:
                      type: object
                      required: [name, role]
                      properties:
                        name: {type: string}
                        role: {enum: [read, operate, admin]}
                      additionalProperties: false
                additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/role:
    get:
      operationId: getRole
      summary: The caller's name and role; null and admin if the node requires no authentication
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: object, required: [role], properties: {role: {enum: [read, operate, admin]}, user: {type: [string, "null"]}}, additionalProperties: false}}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/acls:
    post:
      operationId: createAcl
      summary: Create an ACL; `/v1/users` lists them
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/AclInput"}}}}
      responses:
        "204": {description: The ACL exists now, x-not-provoked: it needs an authorizer}
        "400": {$ref: "#/components/responses/BadRequest"}
        "409": {$ref: "#/components/responses/NoAuthorizer"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    delete:
      operationId: deleteAcl
      summary: Delete exactly this ACL
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/AclInput"}}}}
      responses:
        "204": {description: Deleted, x-not-provoked: it needs an authorizer}
        "400": {$ref: "#/components/responses/BadRequest"}
        "404": {description: Not found, x-not-provoked: it needs an authorizer, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {$ref: "#/components/responses/NoAuthorizer"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

  /v1/cluster/health:
    get:
      operationId: getClusterHealth
      summary: The cluster's problems with their causes and fixes, as `levada why` shows them
      description: Also served without a quorum, and while the node starts. A worker on an external Kafka cluster reports only its own start.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [problems, racks]
                properties:
                  checkpoint_age_seconds: {type: integer, description: absent without a checkpoint}
                  problems:
                    type: array
                    items:
                      type: object
                      required: [kind, critical, message, advice]
                      properties:
                        kind:
                          description: Later releases may add kinds
                          enum: [no_quorum, starting, offline_partitions, under_min_isr, disk, lost_records, tiered_storage, restored, disk_filling, checkpoint, offline_nodes, under_replicated, rack]
                        critical: {type: boolean, description: whether clients are affected now}
                        message: {type: string}
                        advice: {type: string}
                  racks:
                    description: What the loss of each rack would stop. Empty with fewer than two racks
                    type: array
                    items:
                      type: object
                      required: [rack, stops_quorum, offline, under_min_isr]
                      properties:
                        rack: {type: string}
                        stops_quorum: {type: boolean}
                        offline:
                          description: By topic, the partitions that have all their replicas on the rack
                          type: object
                          additionalProperties: {type: array, items: {type: integer}}
                        under_min_isr:
                          description: By topic, the partitions that would reject acks=all
                          type: object
                          additionalProperties: {type: array, items: {type: integer}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/alerts:
    get:
      operationId: getAlertStatus
      summary: Whether alerts are set up, and whether they arrive
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [enabled, heartbeat, last_delivered_ms, failure]
                properties:
                  enabled: {type: boolean, description: whether a worker of the group has worker.alerts.url}
                  heartbeat: {type: boolean, description: whether this worker has worker.alerts.heartbeat.url}
                  last_delivered_ms: {type: [integer, "null"], description: when the receiver last accepted a message}
                  failure:
                    type: [object, "null"]
                    description: set while the receiver keeps failing
                    required: [since_ms, error]
                    properties:
                      since_ms: {type: integer}
                      error: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/alerts/test:
    post:
      operationId: testAlerts
      summary: Send one message to this worker's receiver of alerts
      description: The status is 400 if the worker has none.
      responses:
        "200":
          x-not-provoked: needs a receiver
          description: The outcome, also if the message has not arrived
          content:
            application/json:
              schema:
                type: object
                required: [delivered, response]
                properties:
                  delivered: {type: boolean}
                  response: {type: string, description: "the receiver's response, or why there is none"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/backups:
    get:
      operationId: listCheckpoints
      summary: The complete checkpoints, the oldest first
      responses:
        "200":
          x-not-provoked: needs an object store
          description: OK
          content:
            application/json:
              schema: {type: array, items: {$ref: "#/components/schemas/Checkpoint"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
    post:
      operationId: createCheckpoint
      summary: Write a checkpoint
      description: The checkpoint continues if the request times out. The status is 400 if checkpoints are not enabled.
      responses:
        "200":
          x-not-provoked: needs an object store
          description: OK
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Checkpoint"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/backups/resume:
    post:
      operationId: resumeRestoredCluster
      summary: Resume the connectors and the retention that a restore or a recovery has suspended
      description: >-
        Returns the resumed connectors. Fails with 400 while a stopped connector lacks a change that a later checkpoint has.
        A rehearsal rejects this, and every change of a connector or a mirror, with 403.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema: {type: array, items: {type: string}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/cluster/status:
    get:
      operationId: getClusterStatus
      summary: The cluster's problems and their fixes, as `levada cluster` shows it
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [cluster_id, controller, nodes, partitions, moving, lacking, lacking_in_all, advice]
                properties:
                  cluster_id: {type: string}
                  controller: {type: [integer, "null"]}
                  nodes:
                    type: array
                    items:
                      type: object
                      properties:
                        id: {type: integer}
                        address: {type: string}
                        rack: {type: [string, "null"]}
                        state: {type: string, examples: [running, stopping, away]}
                        draining: {type: boolean}
                        role: {type: string, examples: [controller, observer]}
                        leads: {type: integer}
                        replicas: {type: integer}
                        in_sync: {type: integer}
                        metadata_lag: {type: [integer, "null"]}
                  partitions: {type: integer}
                  moving: {type: integer, description: partitions that move to other nodes}
                  lacking:
                    type: array
                    items:
                      type: object
                      properties:
                        topic: {type: string}
                        partition: {type: integer}
                        leader: {type: [integer, "null"]}
                        replicas: {type: array, items: {type: integer}}
                        in_sync: {type: array, items: {type: integer}}
                        lack: {type: string, examples: [no leader, refuses acks=all, copies missing]}
                  lacking_in_all: {type: integer, description: "unhealthy partitions; `lacking` may list fewer"}
                  advice: {type: array, items: {type: string}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}
  /v1/cluster:
    get:
      operationId: getCluster
      summary: Nodes with their disks, and the health of the partitions
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id, controller, nodes, topics, partitions, under_replicated, offline]
                properties:
                  id: {type: string}
                  controller: {type: [integer, "null"]}
                  nodes:
                    type: array
                    items:
                      type: object
                      required: [id, host, port, rack, fenced, leads, replicas, behind, disks]
                      properties:
                        id: {type: integer}
                        host: {type: string}
                        port: {type: integer}
                        rack: {type: [string, "null"]}
                        fenced: {type: boolean, description: the controller considers it offline}
                        leads: {type: integer, description: partitions that it leads}
                        replicas: {type: integer}
                        behind: {type: integer, description: replicas that are not in sync}
                        disks:
                          type: array
                          items:
                            type: object
                            required: [path, bytes, total, usable, error]
                            properties:
                              path: {type: string}
                              bytes: {type: integer, description: of its partitions}
                              total: {type: [integer, "null"]}
                              usable: {type: [integer, "null"]}
                              error: {type: [string, "null"]}
                            additionalProperties: false
                      additionalProperties: false
                  topics: {type: integer}
                  partitions: {type: integer}
                  under_replicated: {type: integer}
                  offline: {type: integer}
                additionalProperties: false
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Denied"}
        default: {$ref: "#/components/responses/OtherError"}

components:
  securitySchemes:
    password: {type: http, scheme: basic}
    token: {type: http, scheme: bearer}
  parameters:
    overviewTables:
      name: tables
      in: query
      description: >-
        Asks for an overview, which is cheap to poll. It has `totals`, three topics, and at most this many tables, those with a problem first, including those that are not captured.
        Its healths are current. The rest is surveyed again when a health changes, and otherwise after 5 ms for each table.
      schema: {type: integer, minimum: 0}
    overviewState: {name: state, in: query, description: "With `tables`, only those in this state of `totals.states`", schema: {type: string}}
    overviewFind: {name: find, in: query, description: "With `tables`, only those whose names contain this, in any case", schema: {type: string}}
    count:
      name: count
      in: query
      description: >-
        Adds `counted_records` or `counted_lag`, which omit transaction markers and aborted records. They are absent
        beyond 5,000 offsets, and where the node had no time to read them.
      schema: {type: boolean, default: false}
    replaces:
      name: replaces
      in: query
      description: >-
        Repeatable. A source that the client is about to delete or change. The saved source is accepted although that one
        writes the topics of its tables, and sends those tables once their topics are free. Specific to Levada.
      schema: {type: array, items: {type: string}}
      explode: true
    ifMatch:
      name: If-Match
      in: header
      description: The ETag of the configuration that the change is based on, a list of such tags, or `*` for any existing configuration
      schema: {type: string}
    run:
      name: id
      in: query
      description: Selects one of the connector's last four requested runs instead of its latest run, which the worker may have started
      schema: {type: string}
    connector: {name: connector, in: path, required: true, description: Name of the connector, schema: {type: string}}
    task: {name: task, in: path, required: true, description: Number of the task; anything else is 404, schema: {type: integer, minimum: 0}}
    pipeline: {name: pipeline, in: path, required: true, description: Name of the pipeline or of its source connector, schema: {type: string}}
    mirror: {name: mirror, in: path, required: true, description: Name of the mirror, schema: {type: string}}
    topic: {name: topic, in: path, required: true, description: Name of the topic, schema: {type: string}}
    group: {name: group, in: path, required: true, description: Name of the group, schema: {type: string}}
    logger: {name: logger, in: path, required: true, description: Name of the logger, schema: {type: string}}
    plugin: {name: plugin, in: path, required: true, description: "Full class, simple class, or alias", schema: {type: string}}

  headers:
    Advice:
      description: What the developers of a new source's database should know. No later response repeats it
      schema: {type: string}
    ETag:
      description: Identifies the stored configuration, for If-Match. It is opaque, and does not follow the state or the tasks.
      schema: {type: string}
    Finding:
      description: "One header for each finding, as `ID in CONNECTOR: TEXT`. Control characters, `%` and all that is not ASCII are percent-encoded."
      schema: {type: string}

  responses:
    Findings:
      description: All findings, errors first; `key` is null for one that concerns no single key
      content:
        application/json:
          schema:
            type: object
            required: [name, error_count, warning_count, findings]
            properties:
              name: {type: string}
              error_count: {type: integer, minimum: 0}
              warning_count: {type: integer, minimum: 0}
              findings:
                type: array
                items: {$ref: "#/components/schemas/ConfigFinding"}
            additionalProperties: false
    Unauthorized: {description: The credentials are missing or wrong, x-not-provoked: it needs REST users, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    Denied: {description: The user's role or the node's settings do not allow the request, x-not-provoked: it needs REST users, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    PreconditionFailed: {description: The configuration no longer has the tag of If-Match, x-not-provoked: it needs a concurrent change, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    OtherError: {description: "Any other error, such as 409 during a rebalance or 500 after a timeout", x-not-provoked: it needs a fault, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    BadRequest: {description: The request or the configuration is invalid; the message names every error, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    Forbidden: {description: "The role does not allow the request, or the topic is internal", content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    NotFound: {description: Not found, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    Conflict: {description: "It exists already, or is in use; the message names the conflict", content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    NoCutover: {description: The state of the mirror or of its databases prevents the request, x-not-provoked: it needs a database, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    NotRunning: {description: "The connector is not running, or has not processed earlier requests yet", content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    Views:
      description: The script has no credential
      x-not-provoked: test_views.py checks it
      content:
        application/json:
          schema:
            type: object
            required: [sink, sinks, location, sql, views, omitted]
            properties:
              sink: {type: string, description: The sink whose files the views read}
              sinks: {type: array, items: {type: string}, description: All sinks that could be chosen}
              location: {type: string, description: "The directory, bucket or warehouse"}
              in_catalog: {type: boolean, description: Whether the sink is a warehouse of the Iceberg catalog at /iceberg}
              sql: {type: string, description: "The whole script, with its comments"}
              views:
                type: array
                items:
                  type: object
                  required: [name, topic, table, current_rows]
                  properties:
                    name: {type: string}
                    topic: {type: string}
                    table: {type: [string, "null"], description: Its table in a CDC source}
                    current_rows: {type: boolean, description: Otherwise the view has all records}
                    out_of_step: {type: string, description: "Why a view cannot show the moment or the past, and fails when it is read"}
                    is_unrecorded: {type: boolean, description: Whether its time is from before Levada began to record when its table is complete}
                  additionalProperties: false
              failing:
                type: array
                description: The views that are known to fail when they are read, because they are out of step or lack a file
                items:
                  type: object
                  required: [name, reason]
                  properties: {name: {type: string}, reason: {type: string}}
                  additionalProperties: false
              moment: {$ref: "#/components/schemas/SinkMoment"}
              rows: {enum: [current, versions, with-deleted]}
              unites_schemas: {type: boolean}
              nearest_time: {type: string, description: "If a view has no proven result for `as_of`, the nearest time that suits all tables"}
              omitted:
                type: array
                description: The topics that get no view
                items:
                  type: object
                  required: [topic, table, reason]
                  properties:
                    topic: {type: string}
                    table: {type: [string, "null"]}
                    reason: {type: string}
                  additionalProperties: false
            additionalProperties: false
    NoMoment:
      description: "The request is invalid, or the sink can have no moment, as without consistency=transaction on its source"
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    NoMomentYet:
      description: "The sink is stopped or has failed, or has not reached a commit of the database since it or its source started"
      x-not-provoked: it needs a database
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    NoAuthorizer: {description: "`authorizer.class.name` is not set", content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    NoSignals: {description: The connector does not support snapshots, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
    Signalled:
      description: Accepted by the connector
      x-not-provoked: it needs a database
      content:
        application/json:
          schema:
            type: object
            required: [id, connector, type]
            properties:
              id: {type: string, description: its name in logs and events}
              connector: {type: string}
              type: {type: string}
            additionalProperties: false
    Resend:
      description: A dry run, or the progress of a resend
      content:
        application/json:
          schema:
            type: object
            required: [id, state, letters, already_sent, without_origin, sent, topics, error]
            properties:
              id: {type: string}
              state: {enum: [dry run, running, done, stopped, failed]}
              letters: {type: integer, description: records that the request covers}
              already_sent: {type: integer, description: "those that were already resent, and are skipped"}
              without_origin: {type: integer, description: those without an original topic; they need a `topic`}
              superseded: {type: integer, description: "Records skipped because their key has a later record, or may have had one that expired"}
              snapshots:
                type: array
                description: Incremental snapshots that bring the rows of skipped change events up to date; known once the request has ended
                items:
                  type: object
                  required: [connector, table, rows, request]
                  properties:
                    connector: {type: string, description: The CDC source}
                    table: {type: string}
                    rows: {type: [integer, "null"], description: Null for the whole table}
                    request: {type: object, description: "The body for POST /v1/connectors/{connector}/snapshot"}
                  additionalProperties: false
              sent: {type: integer, description: records written; in a dry run those that would be}
              topics: {type: object, additionalProperties: {type: integer}, description: the same by topic}
              error: {type: [string, "null"]}
            additionalProperties: false
    UnsupportedMediaType: {description: The body is not application/json, content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}

  schemas:
    SinkMoment:
      type: object
      required: [sink, source, position, database_time_ms, snapshot_time_ms, timestamp, tables]
      properties:
        sink: {type: string}
        source: {type: string}
        position: {type: string, description: The commit's position in the database's log}
        database_time_ms: {type: integer, description: The database's time there}
        snapshot_time_ms: {type: [integer, "null"], description: "For current tables, the time at which their snapshots show that commit"}
        timestamp: {type: [string, "null"], description: "That time for TIMESTAMP AS OF, such as 2026-03-01 12:00:00.250 UTC"}
        tables:
          type: array
          items:
            type: object
            required: [table, topic, topic_id, end_offset, is_unwritten, out_of_step, newer_columns]
            properties:
              table: {type: string}
              topic: {type: [string, "null"]}
              topic_id: {type: [string, "null"]}
              end_offset: {type: [integer, "null"], description: "The end of its topic at the commit, if it is in step"}
              is_unwritten: {type: boolean, description: "Whether it is in step, and is known to have had no row until then"}
              out_of_step: {enum: [snapshot, repair, outdated, cascade, not_captured, stopped, other_branch, empty_topic, catching_up, unverified, null]}
              newer_columns: {type: array, items: {type: string}, description: The columns that the source reads from the live table}
            additionalProperties: false
      additionalProperties: false
    Checkpoint:
      type: object
      required: [number, time_ms, topics, bytes, new_bytes]
      properties:
        number: {type: integer}
        time_ms: {type: integer}
        topics: {type: integer}
        bytes: {type: integer, description: the records that a restore downloads}
        new_bytes: {type: integer, description: those of them that this checkpoint has uploaded}
    AclInput:
      type: object
      required: [principal, resource_type, resource_name, operation]
      properties:
        principal: {type: string, examples: ["User:alice"]}
        resource_type: {type: string, examples: [TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID]}
        resource_name: {type: string, description: "a name, a prefix or `*`; `kafka-cluster` for the cluster"}
        pattern_type: {enum: [LITERAL, PREFIXED], default: LITERAL}
        operation: {type: string, examples: [READ, WRITE, ALL]}
        permission: {enum: [ALLOW, DENY], default: ALLOW}
        host: {type: string, default: "*"}
      additionalProperties: false
    PreviewRecord:
      type: object
      required: [value]
      properties:
        topic: {type: string}
        partition: {type: [integer, "null"]}
        timestamp: {type: [integer, "null"]}
        key: {description: Any JSON value}
        value: {description: Any JSON value}
        headers:
          type: array
          items:
            type: object
            required: [key]
            properties: {key: {type: string}, value: {description: Any JSON value}}
            additionalProperties: false
      additionalProperties: false
    LoadedPlugin:
      type: object
      required: [class, aliases, type, version, placement, location]
      properties:
        class: {type: string}
        aliases: {type: array, items: {type: string}}
        type: {enum: [source, sink, transformation, predicate, converter, header_converter]}
        version: {type: string}
        placement: {enum: [static, dylib, process, java], description: Where it runs by default}
        location: {type: [string, "null"], description: Its library or jar}
      additionalProperties: false
    ProblemKind:
      type: object
      required: [name, impact]
      properties:
        name: {type: string, description: "For example `converter_mismatch`; plugins add their own"}
        impact: {enum: [none, missing_data, wrong_data, exposed_data, database_harm, unknown]}
    Explanations:
      type: array
      description: The reports grouped by their origin, the most urgent first. Each report is in one group
      items: {$ref: "#/components/schemas/Explanation"}
    Explanation:
      type: object
      required: [level, connectors, summary, details, consequence, action, alternatives, reports]
      properties:
        level: {enum: [cause, risk, note]}
        connectors: {type: array, items: {type: string}, description: The first one knows the cause}
        kind: {$ref: "#/components/schemas/ProblemKind"}
        tables: {type: array, items: {type: string}, description: "The tables that its reports name, or else their topics; a long list may be incomplete"}
        headline: {type: [string, "null"], description: "One short sentence, if the summary is likely to be long"}
        summary: {type: string, description: What has happened}
        details: {type: array, items: {type: string}, description: The same for further tables and tasks}
        consequence: {type: string, description: What it means for the data}
        action: {$ref: "#/components/schemas/Steps"}
        combined_action:
          $ref: "#/components/schemas/Steps"
          description: The same action with one command for several tables or sinks, if it has such a form
        alternatives: {type: array, items: {$ref: "#/components/schemas/Steps"}}
        reports:
          type: array
          items: {type: object, properties: {connector: {type: string}, id: {type: string}, message: {type: string}}}
    Steps:
      type: array
      items:
        type: object
        required: [instruction]
        properties:
          instruction: {type: string}
          command: {type: [string, "null"], description: Quoted for a shell. VALUE stands for a value that only the user knows}
          sql: {type: [string, "null"]}
          caution: {type: [string, "null"]}
          operation:
            type: [object, "null"]
            description: What the command does. Has one of its members, and later releases may add others
            properties:
              fix: {type: object, description: As in a remedy}
              restart: {type: string, description: A connector}
              edit: {type: string, description: A connector}
              dismiss: {type: object, properties: {connector: {type: string}, id: {type: string}}}
    Problems:
      type: array
      description: The causes and then the findings, as data
      items:
        type: object
        required: [id, text, actions, dismissible, diagnostic]
        properties:
          id: {type: string}
          text: {type: string, description: The message and the remedies in one line}
          actions: {type: array, items: {type: string}, description: "Each remedy's SQL, or its command with quotes for a shell"}
          dismissible: {type: boolean}
          reason:
            description: What it means for the table that it names
            oneOf: [{$ref: "#/components/schemas/TableReason"}, {type: "null"}]
          diagnostic:
            type: object
            required: [severity, kind, message, remedies]
            properties:
              severity: {enum: [note, degraded, stalled]}
              kind: {$ref: "#/components/schemas/ProblemKind"}
              table: {type: [string, "null"]}
              topic: {type: [string, "null"]}
              key: {type: [string, "null"]}
              task: {type: [integer, "null"]}
              occurrence: {type: [string, "null"], description: Distinguishes problems with the same kind and subject}
              series: {type: string, description: What it is about if the table and the topic do not say. One report is stored for each kind and series}
              is_observed: {type: boolean, description: Present if a connector has seen wrong or missing data that a user may accept}
              message: {type: string}
              remedies: {$ref: "#/components/schemas/Remedies"}
    CutoverPlan:
      type: object
      required: [name, tables, sequences, findings, obstacles]
      properties:
        name: {type: string}
        tables: {type: integer}
        sequences: {type: integer, description: The sequences that a cutover sets}
        findings:
          type: array
          description: The differences that can be accepted, in the order in which their statements have to run
          items: {$ref: "#/components/schemas/CutoverFinding"}
        notes:
          type: array
          description: The differences that fail no check
          items: {$ref: "#/components/schemas/CutoverFinding"}
        obstacles: {type: array, items: {type: string}, description: What prevents a cutover}
    CutoverFinding:
      type: object
      required: [kind, object, message, sql]
      properties:
        kind:
          enum: [data, setting, locale, schema, extension, type, sequence, function, table, partitioning, column, not_null, default,
                 constraint, index, foreign_key, view, trigger, policy, rule, statistics, storage, other, replication, privileges, comment]
        object: {type: string}
        message: {type: string}
        sql: {type: [string, "null"], description: A statement that destroys data is a comment}
    Reveal:
      type: object
      required: [key, pattern, undoes_edit, message]
      properties:
        key: {type: string, description: "the key of the rule that ends, without a salt"}
        pattern: {type: string, description: the pattern of what is no longer hidden}
        undoes_edit: {type: boolean, description: whether an edit of the pipeline has added the rule}
        message: {type: string}
      additionalProperties: false
    ConfigFinding:
      type: object
      required: [key, severity, message]
      properties:
        key: {type: [string, "null"]}
        severity: {enum: [error, warning]}
        kind: {$ref: "#/components/schemas/ProblemKind"}
        message: {type: string}
        summary: {type: string, description: "The message without its remedies, if it has any"}
        remedies: {$ref: "#/components/schemas/Remedies"}
      additionalProperties: false
    Remedies:
      type: array
      items:
        type: object
        required: [instruction, action]
        properties:
          instruction: {type: string}
          caution: {type: string, description: A side effect that users must know first}
          is_next_step: {type: boolean, description: "Present if it continues the previous remedy, and is no alternative to it"}
          action:
            type: object
            description: Has one of its members
            properties:
              sql: {type: string}
              command: {type: array, items: {type: string}, description: The program and its arguments}
          fix:
            type: object
            description: What the command does, for programs. Has one of its members. Other remedies lack it, and later releases may add members
            properties:
              resync:
                type: object
                required: [source, tables, max_deletes]
                properties:
                  source: {type: [string, "null"], description: Null if the worker does not know the source connector}
                  tables:
                    oneOf:
                      - enum: [reported, all]
                      - {type: object, required: [one], properties: {one: {type: string, description: A table or its topic}}}
                  max_deletes: {type: [integer, "null"], description: The most rows that a copy may lose}
              repair:
                type: object
                required: [sink, table]
                properties:
                  sink: {type: string}
                  table: {type: [string, "null"]}
              repair_with_limit:
                type: object
                required: [sink, table, max_deletes]
                properties:
                  sink: {type: string}
                  table: {type: string}
                  max_deletes: {type: integer}
              restart: {type: object, required: [connector], properties: {connector: {type: string}}}
              configure:
                type: object
                required: [connector, set, remove]
                properties:
                  connector: {type: string}
                  set: {type: array, items: {type: array, items: {type: string}}, description: Pairs of a key and its value}
                  remove: {type: array, items: {type: string}}
    CauseKinds:
      type: array
      description: The kind of each element of causes, in the same order. Later releases may add kinds
      items: {enum: [failed, hung, retrying, no_progress, reported, skipped_records, lost_records, open_transaction, target_differs, table_changed, cluster_unavailable, misconfigured, not_current]}
    Dismissal:
      type: object
      properties:
        tables: {type: array, items: {type: string}, description: "in a request, all reported tables without it"}
      additionalProperties: false
    TableFlow:
      description: Whether a table's changes reach the sink
      enum: [flowing, waiting, reading, paused, stopped, ended]
    TableContent:
      description: Whether the sink has a table's rows. An unproven table keeps its time, and a partial or wrong one has none
      enum: [right, unproven, partial, wrong]
    TableReason:
      description: Why a table does not flow, or is not known to be right. Later releases may add reasons
      enum: [removed, dropped, not_captured, held, stopped, halted, paused, repair, outdated, snapshot, reading, waiting, changed, reloading, empty_topic, cascade, other_branch, catching_up, unchecked, unverified]
    TableStatuses:
      type: array
      items:
        type: object
        required: [table, state]
        properties:
          table: {type: string, description: Its present name}
          topic: {type: [string, "null"]}
          named_topic: {type: string, description: "The topic that its present name would have. Only if it has another one, as after a rename"}
          state: {enum: [waiting, copying, streaming, out_of_date, stopped, dropped]}
          user_action: {enum: [paused, removed, null], description: "Set if it is stopped only by a pause, or dropped because the source's configuration leaves it out"}
          flow: {$ref: "#/components/schemas/TableFlow"}
          content: {$ref: "#/components/schemas/TableContent"}
          reasons: {type: array, items: {$ref: "#/components/schemas/TableReason"}, description: The most important first}
          records_sent: {type: [integer, "null"], description: The records that the source has sent to its topic since the source's tasks have started}
          details: {type: array, items: {type: string}}
          in_step: {type: [boolean, "null"], description: Whether its copy shows the applied position; null without one}
          rows_read: {type: [integer, "null"], description: Only while the source copies the table}
          lag: {type: [integer, "null"]}
          current_as_of_ms: {type: [integer, "null"], description: Its copy has every change up to this time; null without evidence}
          age_ms: {type: [integer, "null"], description: "The age of that time, or else how long an overdue or outdated copy has had no evidence"}
          waits_for: {enum: [upstream, source, read, comparison, sink, null], description: Only beyond the sink's freshness.max.age.ms}
          verdict: {enum: [equal, not_verifiable, inconclusive, different, null]}
          equal_at_ms: {type: [integer, "null"], description: When a verification or the audit last found all its compared copies equal; null while one is out of date}
          stopped_in: {type: array, items: {type: string}, description: The sinks that do not get its changes because of a stop}
          is_out_of_reach: {type: boolean, description: Whether it is too large for the audit's budget}
    EditEffects:
      type: array
      description: Empty if the edit changes nothing
      items:
        type: object
        properties:
          kind: {enum: [reveal, mask, remove, read, restart]}
          table: {type: [string, "null"]}
          message: {type: string}
    Pipeline:
      type: object
      required: [name, kind, health, causes, source, sinks, topics, notes, tables]
      properties:
        name: {type: string, description: "That of its source connector, or of the mirror"}
        kind: {enum: [mirror, database, import, other]}
        health: {type: string, description: The worst health of its connectors}
        causes: {type: array, items: {type: string}}
        explanations: {$ref: "#/components/schemas/Explanations"}
        problems: {$ref: "#/components/schemas/Problems"}
        activity: {$ref: "#/components/schemas/Activity"}
        source:
          description: Null for a mirror whose source was deleted
          oneOf: [{$ref: "#/components/schemas/PipelineConnector"}, {type: "null"}]
        sinks: {type: array, items: {$ref: "#/components/schemas/PipelineConnector"}}
        applications:
          description: The stream applications that read its topics
          type: array
          items:
            type: object
            required: [name, state, lag, inputs, incomplete_inputs, outputs]
            properties:
              name: {type: string}
              state: {enum: [running, stopped]}
              lag: {type: integer, description: "The offsets that it has yet to commit, also in its internal topics"}
              inputs: {type: array, items: {type: string}}
              incomplete_inputs: {type: array, items: {type: string}}
              outputs: {type: array, items: {type: string}, description: The topics of its result tables}
        topics: {type: array, items: {type: string}}
        lag: {type: [integer, "null"], description: The records that the slowest sink has yet to write}
        slot_bytes: {type: [integer, "null"], description: The WAL that the slot retains; null unless a PostgreSQL source runs}
        notes: {type: array, items: {type: string}, description: What a pause of its connectors means; empty in the list of pipelines}
        tables: {$ref: "#/components/schemas/TableStatuses"}
        totals:
          type: object
          description: Only in an overview
          properties:
            surveyed_ms_ago: {type: integer, description: The age of what the response says about tables}
            tables: {type: integer}
            selected: {type: integer, description: The tables that match `state` and `find`}
            states: {type: object, additionalProperties: {type: integer}, description: "The tables by their `user_action`, or else their `state`, or as `not_captured`"}
            active: {type: integer, description: The tables that were neither dropped nor removed}
            complete: {type: integer, description: Those of them that are complete up to some time}
            current_as_of_ms: {type: [integer, "null"], description: The earliest of these times}
            age_ms: {type: [integer, "null"], description: The greatest age of an active table at the survey}
            failing_views: {type: integer, description: "The tables whose views fail, because a file is gone"}
            topics: {type: integer}
            topic_prefix: {type: string, description: "What the topics' names begin with, apart from heartbeats"}
    PipelineConnector:
      type: object
      required: [name, class, address, health, shared_with]
      properties:
        name: {type: string}
        class: {type: string}
        address: {type: string, description: "Its database, directory or bucket, without credentials; empty if that is not known"}
        health: {type: string}
        lag: {type: [integer, "null"], description: The records of this pipeline that a sink has yet to write}
        shared_with: {type: array, items: {type: string}, description: The other pipelines whose topics a sink reads}
        current_as_of_ms: {type: [integer, "null"], description: A sink's target has every change up to this time; null without evidence}
        can_verify: {type: boolean, description: Whether it can take part in a verification}
        unsent_dead_letters: {type: integer, description: The records in a sink's dead letter queue that have not been resent}
        unread_topics: {type: array, items: {type: string}, description: The pipeline's topics that a sink does not read; absent from an overview}
        unverified_tables: {type: integer, description: "If a sink has been verified, its tables without a result, such as those written again since"}
        verification:
          type: [object, "null"]
          description: The result of a sink's last verification
          properties: {verdict: {enum: [equal, different, inconclusive, not_verifiable]}, finished_ms: {type: integer}}
    PipelineStateChange:
      type: object
      required: [name, connectors, notes]
      properties:
        name: {type: string}
        connectors: {type: array, items: {type: string}}
        history_until_ms: {type: [integer, "null"], description: "After a pause, the earliest time at which retention.ms can delete an unread record. Null if the default retention waits for the sinks"}
        notes: {type: array, items: {type: string}}
    TableChoice:
      type: object
      required: [table, is_selected, estimated_rows, columns]
      properties:
        table: {type: string}
        is_selected: {type: boolean}
        estimated_rows: {type: integer}
        columns: {type: object, additionalProperties: {enum: [clear, masked, excluded]}}
        rule_limits:
          description: The columns that only a hash can hide (`in_key`)
          type: object
          additionalProperties: {enum: [in_key, other]}
        access: {$ref: "#/components/schemas/RoleAccess"}
    RoleAccess:
      description: Whether the source's role needs no administrator for a table, has got it from one, or still needs one
      enum: [full, granted, missing]
    PipelineSettings:
      type: object
      required: [name, has_tables, tables, passwords]
      properties:
        name: {type: string}
        has_tables: {type: boolean, description: Whether the source selects tables and columns}
        tables: {type: array, items: {$ref: "#/components/schemas/TableChoice"}}
        tables_error: {type: [string, "null"], description: Why the tables could not be listed}
        passwords: {type: array, items: {type: string}, description: The connectors that have a password}
    PipelineEdit:
      type: object
      description: Names are literal, as in `public.orders` and `public.orders.email`. The schema can be left out if that is unambiguous.
      properties:
        add_tables: {type: array, items: {type: string}}
        remove_tables: {type: array, items: {type: string}}
        exclude_columns: {type: array, items: {type: string}}
        mask_columns: {type: array, items: {type: string}}
        reveal_columns: {type: array, items: {type: string}}
        keep_rows: {$ref: "#/components/schemas/KeptRows"}
        passwords: {type: object, description: New passwords by connector, additionalProperties: {type: string}}
        configs:
          type: object
          description: Further keys by connector; null removes a key
          additionalProperties: {type: object, additionalProperties: {type: [string, "null"]}}
        confirm: {type: array, description: The kinds of the plan's confirmations that the user accepts, items: {$ref: "#/components/schemas/ConfirmationKind"}}
        dry_run: {type: boolean, description: Only check and describe the edit}
      additionalProperties: false
    PipelineEditPlan:
      type: object
      required: [name, revision, effects, findings, confirmations]
      properties:
        name: {type: string}
        revision: {type: string, description: "The ETag before the edit, without its quotes"}
        effects: {$ref: "#/components/schemas/EditEffects"}
        findings: {$ref: "#/components/schemas/MirrorFindings"}
        confirmations: {$ref: "#/components/schemas/Confirmations"}
    ConfirmationKind: {type: string, enum: [reveal, discard_unread]}
    Confirmations:
      type: array
      description: The consequences that cannot be undone, which the request must accept explicitly
      items:
        type: object
        required: [kind, message]
        properties:
          kind: {$ref: "#/components/schemas/ConfirmationKind"}
          message: {type: string}
    PipelineRemoval:
      type: object
      required: [name, revision, removes, keeps, notes, unread_records, confirmations]
      properties:
        name: {type: string}
        revision: {type: string, description: The ETag without its quotes}
        removes: {type: array, items: {$ref: "#/components/schemas/RemovalItem"}}
        keeps: {type: array, items: {$ref: "#/components/schemas/RemovalItem"}}
        notes: {type: array, items: {type: string}}
        unread_records: {type: integer, minimum: 0, description: "Beyond 5,000 in a partition, it includes transaction markers"}
        confirmations: {$ref: "#/components/schemas/Confirmations"}
    PipelineRepair:
      type: object
      required: [id, state, phase, results, plan]
      properties:
        id: {type: string, description: Empty for a dry run}
        state: {enum: [running, finished]}
        phase: {type: string}
        reason: {type: [string, "null"], description: Why it ended early}
        results:
          type: array
          items:
            type: object
            properties:
              operation: {type: string}
              failures: {type: array, items: {type: string}, description: Empty after a success}
        plan:
          type: object
          description: What is still to do
          properties:
            items: {type: array, items: {$ref: "#/components/schemas/RepairItem"}}
            lines: {type: array, items: {type: string}, description: The items in words}
            awaited: {$ref: "#/components/schemas/Explanations"}
            manual:
              type: array
              description: The problems that need a person
              items:
                type: object
                properties:
                  problem: {$ref: "#/components/schemas/Explanation"}
                  reasons: {type: array, items: {type: string}, description: Why a repair does not run its commands}
                  is_tried: {type: boolean, description: This repair has run a fix for it}
            advice: {$ref: "#/components/schemas/Steps"}
            needed_max_deletes: {type: integer, description: The `max_deletes` with which a repair would correct more}
            connectors:
              type: array
              items: {type: object, properties: {name: {type: string}, health: {type: string}}}
    RepairItem:
      type: object
      required: [action, connector, effects]
      properties:
        action: {enum: [restart, resync, repair_by_key]}
        connector: {type: string, description: "The source of a resynchronization, and otherwise the sink"}
        table: {type: [string, "null"], description: "A table, the topic of a restart, or null for all tables of a sink"}
        effects:
          type: array
          items:
            type: object
            required: [sink, kind]
            properties:
              sink: {type: string}
              kind: {enum: [empties, deletes, deletes_any, appends]}
    RemovalItem:
      type: object
      required: [kind, name, message, actions]
      properties:
        kind: {enum: [connector, offsets, group, topic, slot, publication, target, replica_identity, mask_history]}
        name: {type: string}
        message: {type: string, description: "Names the object, and the reason if it stays"}
        actions: {type: array, items: {type: string}, description: The statements or commands that remove an object that stays}
    DeletedConnector:
      type: object
      required: [name, leftovers]
      properties:
        name: {type: string}
        leftovers: {$ref: "#/components/schemas/Problems"}
    Mirror:
      type: object
      required: [name, source, target, health, causes, tables]
      properties:
        name: {type: string}
        source: {type: string, description: Without credentials}
        target: {type: string, description: Without credentials}
        health: {type: string, description: The worse health of the two connectors}
        causes: {type: array, items: {type: string}}
        explanations: {$ref: "#/components/schemas/Explanations"}
        problems: {$ref: "#/components/schemas/Problems"}
        phase: {type: string, description: What the source is doing, examples: [snapshot, streaming]}
        activity: {$ref: "#/components/schemas/Activity"}
        lag: {type: [integer, "null"], description: The records that the sink has yet to write}
        age_ms: {type: [integer, "null"], description: The greatest age of a table; null unless all are known}
        slot_bytes: {type: [integer, "null"], description: The WAL that the slot retains; null unless a PostgreSQL source runs}
        applied:
          type: [object, "null"]
          description: The moment of the source that the tables show which are in step; null unless a running sink applies whole transactions
          properties:
            position: {type: string, examples: [0/16B3748]}
            time_ms: {type: integer}
        verification:
          type: [object, "null"]
          properties:
            verdict: {enum: [equal, not_verifiable, inconclusive, different]}
            finished_ms: {type: integer}
        tables: {$ref: "#/components/schemas/TableStatuses"}
    MirrorPlan:
      type: object
      required: [name, source, target, exists, connectors, tables, findings]
      properties:
        name: {type: string}
        source: {type: string, description: Without credentials}
        target: {type: string, description: Without credentials}
        exists: {type: boolean, description: Whether this mirror existed before the request}
        advice: {type: [string, "null"], description: What the developers of the source's database should know; only for a new mirror}
        connectors:
          type: array
          description: The source and the sink; a placeholder for an environment variable stands for each secret
          items:
            type: object
            properties:
              name: {type: string}
              config: {type: object, additionalProperties: {type: string}}
        tables: {type: array, items: {$ref: "#/components/schemas/PlannedTable"}}
        findings: {$ref: "#/components/schemas/MirrorFindings"}
    MirrorFindings:
      type: array
      items:
        type: object
        properties:
          side: {enum: [source, target]}
          is_error: {type: boolean}
          message: {type: string}
          summary: {type: string, description: The message without its remedies and without flags of the CLI}
          remedies: {$ref: "#/components/schemas/Remedies"}
    KeptRows:
      type: array
      description: Row filters to set or to remove. Each replaces the stored ones that have the same tables, and the others stay.
      items:
        type: object
        required: [tables, condition]
        properties:
          tables: {type: string, description: "Patterns of schema.table, separated by commas"}
          condition: {type: string, description: "The condition of the rows that are sent, or `all` to remove the filter"}
    MirrorSettings:
      type: object
      description: An absent member changes nothing, and a list replaces the stored one. Each pattern must match a whole qualified name.
      properties:
        tables: {type: [string, "null"], description: "The source's table.include.list. In an edit, an empty one selects all tables"}
        exclude_tables: {type: array, items: {type: string}}
        exclude_columns: {type: array, items: {type: string}}
        mask_columns: {type: array, items: {type: string}, description: Their values become asterisks}
        keep_rows: {$ref: "#/components/schemas/KeptRows"}
        verify_interval_ms: {type: integer, description: "The interval of scheduled verifications, which replace the audit; 0 for none"}
        consistency: {enum: [transaction, table], description: A new mirror gets transaction if its target and its keys allow that}
        source_config: {type: object, additionalProperties: {type: [string, "null"]}, description: Further keys of the source; null removes one}
        sink_config: {type: object, additionalProperties: {type: [string, "null"]}, description: The same for the sink}
    PlannedTable:
      type: object
      required: [table, estimated_rows]
      properties:
        table: {type: string}
        estimated_rows: {type: integer}
        access: {$ref: "#/components/schemas/RoleAccess"}
        target_table: {type: [string, "null"], description: Null unless the target was checked}
        target_has_rows: {type: boolean}
        target_rows: {type: integer, description: The target table has at least this many}
        target_has_more_rows: {type: boolean, description: Whether it may have more than were counted}
    Resync:
      type: object
      required: [id, connector, state, tables]
      properties:
        id: {type: string}
        connector: {type: string}
        state: {enum: [running, finished, cancelled]}
        phase: {type: string}
        reason: {type: [string, "null"], description: Why it ended early}
        topics: {type: array, items: {type: string}}
        consumer_groups: {type: array, items: {type: string}, description: The other readers of the topics; only in the response to POST}
        tables:
          type: array
          items:
            type: object
            properties:
              table: {type: string}
              has_lost_rows: {type: boolean, description: "It was truncated or swapped or lost a partition, so deletes are not limited to 1 %"}
              is_done: {type: boolean}
              reason: {type: [string, "null"], description: Why the source could not read it}
              other_sinks: {type: array, items: {type: string}, description: They receive its rows and do not keep them by key}
              reloaded_sinks: {type: array, items: {type: string}, description: Those of other_sinks whose files a truncation and the rows correct}
              new_topic: {type: [string, "null"], description: "With rename_topic, the topic to which it moves if that is free"}
              hides_archive: {type: boolean, description: That truncation hides the archived rows of its dropped partitions}
              emptied_sinks: {type: array, items: {type: string}, description: Their copies are empty until the rows arrive}
              needs_no_limit: {type: boolean, description: That may remove more rows than the limit on deletes allows}
              stopped_repair:
                type: [object, "null"]
                description: Only the limit on deletes has stopped the repair of this change log, so it needs no truncation
                properties: {sink: {type: string}, extra_rows: {type: integer}}
              hazard: {enum: [other_server, held, archive, inherited_rows, null], description: What only a person should accept}
              topics: {type: array, items: {type: string}, description: The topics that may receive its rows}
              sinks:
                type: array
                items:
                  type: object
                  properties:
                    sink: {type: string}
                    verdict: {enum: [equal, not_verifiable, inconclusive, different, null]}
                    reason: {type: [string, "null"]}
    Verification:
      type: object
      required: [id, connector, state, verdict, tables]
      properties:
        id: {type: string}
        connector: {type: string}
        state: {enum: [running, finished, cancelled]}
        verdict: {enum: [equal, different, inconclusive, not_verifiable, null]}
        reason: {type: [string, "null"], description: why no table was compared}
        phase: {type: string}
        rows_read: {type: integer}
        rows_total: {type: integer, description: an estimate}
        started_ms: {type: integer}
        finished_ms: {type: [integer, "null"]}
        sources: {type: array, items: {type: string}}
        other_sinks: {type: array, items: {type: string}, description: they receive the events of a repair too}
        tables:
          type: array
          items:
            type: object
            properties:
              table: {type: string}
              source_tables: {type: array, items: {type: string}}
              verdict: {enum: [equal, different, inconclusive, not_verifiable]}
              reason: {type: [string, "null"]}
              source_rows: {type: integer}
              target_rows: {type: integer}
              differences: {type: object, additionalProperties: {type: integer}, description: the number of rows of each kind}
              rows:
                type: array
                description: the first 100 differing rows
                items:
                  type: object
                  properties:
                    kind: {enum: [missing, extra, different, duplicated, merged, rejected, altered, missing_table, missing_column]}
                    key: {type: object}
                    columns: {type: array, items: {type: string}}
                    values: {type: object, description: "with `show_values`: `expected` and `actual` for each column"}
                    reason: {type: string}
              causes: {type: array, items: {type: string}}
              remarks: {type: array, items: {type: string}, description: differences of the definition that change no verdict}
              ignored_columns: {type: array, items: {type: object, properties: {column: {type: string}, reason: {type: string}, is_compared_as_sent: {type: boolean}}}}
              is_unreadable: {type: boolean, description: Whether a file is damaged or an Iceberg table refers to a missing one.}
              completeness: {type: string, enum: [whole, lacks_files, unproven], description: Whether plain files have been moved away since the last truncation.}
              repair:
                type: [object, "null"]
                properties:
                  found: {type: object, additionalProperties: {type: integer}}
                  sent: {type: integer}
                  not_repairable: {type: integer}
                  excess_deletes: {type: integer, description: "The extra rows, if their number has prevented the repair"}
                  reason: {type: [string, "null"]}
    Activity:
      description: What a task or a mirror is doing. Branch on this, because the text of a phase may change. Later releases may add values.
      type: string
      examples: [snapshot, incremental_snapshot, paused_incremental_snapshot, streaming, done, retired, unknown]
    SnapshotProgress:
      description: Null unless a snapshot is running
      type: [object, "null"]
      required: [phase, percent, eta_ms, rows_done, rows_total]
      properties:
        activity: {$ref: "#/components/schemas/Activity"}
        phase: {type: string}
        percent: {type: [number, "null"], minimum: 0, maximum: 100}
        eta_ms: {type: [integer, "null"]}
        rows_done: {type: [integer, "null"]}
        rows_total: {type: [integer, "null"], description: an estimate}
      additionalProperties: false
    Part:
      description: A key, value or header as text; null where there is none
      type: [object, "null"]
      required: [text, format, bytes, cut, error]
      properties:
        text: {type: string, description: base64 where `format` is `bytes`}
        format: {type: string, description: "`json`, `string`, `bytes`, or the converter that read it"}
        bytes: {type: integer, description: length of the original}
        cut: {type: boolean, description: whether `text` is truncated}
        error: {type: [string, "null"], description: why the chosen converter could not read it}
        decoded: {type: string, description: "the payload as JSON, with decimals as numbers and times in ISO 8601; absent if it exceeds `max_chars`"}
        as_sent: {type: string, description: "for a change event with columns that the database did not send: `decoded` without them"}
      additionalProperties: false
    Headers:
      type: array
      items:
        type: object
        required: [name, value]
        properties: {name: {type: string}, value: {$ref: "#/components/schemas/Part"}}
        additionalProperties: false
    Topic:
      type: object
      required: [name, id, internal, partitions, configs]
      properties:
        name: {type: string}
        id: {type: string}
        internal: {type: boolean}
        counted_records: {type: integer, description: only with `count`}
        partitions:
          type: array
          items:
            type: object
            required: [partition, leader, replicas, in_sync, start, end, bytes, remote_bytes]
            properties:
              partition: {type: integer}
              leader: {type: [integer, "null"]}
              replicas: {type: array, items: {type: integer}}
              in_sync: {type: array, items: {type: integer}}
              start: {type: [integer, "null"]}
              end: {type: [integer, "null"]}
              bytes: {type: [integer, "null"], description: on the disk of the leader}
              remote_bytes: {type: [integer, "null"], description: "in the object store, if the topic is tiered"}
            additionalProperties: false
        configs:
          type: array
          items:
            type: object
            required: [name, value, source, read_only, documentation]
            properties:
              name: {type: string}
              value: {type: [string, "null"]}
              source: {enum: [topic, broker, default]}
              read_only: {type: boolean}
              documentation: {type: [string, "null"]}
            additionalProperties: false
      additionalProperties: false
    Done:
      description: A part of a whole; the total may be an estimate
      type: [object, "null"]
      required: [done, total]
      properties:
        done: {type: integer, minimum: 0}
        total: {type: [integer, "null"], minimum: 0}
      additionalProperties: false
    Error:
      type: object
      required: [error_code, message]
      properties: {error_code: {type: integer}, message: {type: string, minLength: 1}}
      additionalProperties: false
    Message:
      type: object
      required: [message]
      properties: {message: {type: string, minLength: 1}}
      additionalProperties: false
    ServerInfo:
      type: object
      required: [version, commit, kafka_cluster_id]
      properties: {version: {type: string}, commit: {type: string}, kafka_cluster_id: {type: string}}
      additionalProperties: false
    Health:
      type: object
      required: [status, message]
      properties: {status: {enum: [healthy, starting, unhealthy, alive]}, message: {type: string}}
      additionalProperties: false
    Logger:
      type: object
      required: [level, last_modified]
      properties: {level: {type: string}, last_modified: {type: [integer, "null"], description: milliseconds since 1970}}
      additionalProperties: false
    Config:
      type: object
      additionalProperties: {type: [string, "null"]}
    Profile:
      description: What a connector declares for its configuration. Its strings keep the placeholders of config providers
      type: object
      properties:
        preset: {type: [string, "null"], enum: [mirror, changes, table, import, json, other, null]}
        skips_truncations: {type: boolean}
        imports_files: {type: boolean}
        database:
          description: that of a CDC source
          type: [object, "null"]
          properties: {host: {type: string}, port: {type: [integer, "null"]}, name: {type: [string, "null"]}}
          additionalProperties: false
        cdc_prefix: {type: [string, "null"]}
        password_key: {type: [string, "null"]}
        can_verify: {type: boolean}
        offset_keys: {type: array, items: {type: string}, description: the keys whose change invalidates a source's offsets}
        input_keys: {type: array, items: {type: string}, description: the keys whose change may invalidate them}
        former_defaults:
          description: the keys that keep the default of an earlier release. A save that leaves one out keeps it, and null removes it
          type: array
          items: {type: string}
      additionalProperties: false
    ConfigInput:
      type: object
      description: Numbers and booleans are converted to strings.
      additionalProperties: {type: [string, number, boolean, "null"]}
    CreateConnector:
      type: object
      required: [name, config]
      properties:
        name: {type: string, minLength: 1}
        config: {$ref: "#/components/schemas/ConfigInput"}
        initial_state: {type: string, description: "RUNNING, PAUSED or STOPPED, in any case"}
      additionalProperties: false
    TaskId:
      type: object
      required: [connector, task]
      properties: {connector: {type: string}, task: {type: integer, minimum: 0}}
      additionalProperties: false
    ConnectorInfo:
      type: object
      required: [name, config, tasks, type]
      properties:
        name: {type: string}
        config: {$ref: "#/components/schemas/Config"}
        tasks: {type: array, items: {$ref: "#/components/schemas/TaskId"}}
        type: {enum: [source, sink, unknown]}
      additionalProperties: false
    ConnectorStatus:
      type: object
      required: [name, connector, tasks, type]
      properties:
        name: {type: string}
        connector:
          type: object
          required: [state, worker_id]
          properties:
            state: {enum: [UNASSIGNED, RUNNING, PAUSED, STOPPED, FAILED, RESTARTING]}
            worker_id: {type: string}
            version: {type: string}
            trace: {type: string, description: only when FAILED}
          additionalProperties: false
        tasks: {type: array, items: {$ref: "#/components/schemas/TaskStatus"}}
        type: {enum: [source, sink, unknown]}
      additionalProperties: false
    TaskStatus:
      type: object
      required: [id, state, worker_id]
      properties:
        id: {type: integer, minimum: 0}
        state: {enum: [UNASSIGNED, RUNNING, PAUSED, FAILED, RESTARTING]}
        worker_id: {type: string}
        version: {type: string}
        trace: {type: string, description: only when FAILED}
      additionalProperties: false
    Offsets:
      type: object
      required: [offsets]
      properties:
        offsets:
          type: array
          items:
            type: object
            required: [partition, offset]
            properties:
              partition: {type: object, description: "a sink's: kafka_topic and kafka_partition"}
              offset: {type: [object, "null"], description: "a sink's: kafka_offset"}
            additionalProperties: false
      additionalProperties: false
    ConfigDefinition:
      type: object
      required: [name, type, required, default_value, importance, documentation, group, order_in_group, width, display_name, dependents]
      properties:
        name: {type: string}
        type: {enum: [BOOLEAN, STRING, INT, SHORT, LONG, DOUBLE, LIST, CLASS, PASSWORD]}
        required: {type: boolean}
        default_value: {type: [string, "null"]}
        importance: {enum: [HIGH, MEDIUM, LOW]}
        documentation: {type: string}
        group: {type: [string, "null"]}
        order_in_group: {type: integer}
        order: {type: integer, description: as workers up to 4.0 wrote it}
        width: {enum: [NONE, SHORT, MEDIUM, LONG]}
        display_name: {type: string}
        dependents: {type: array, items: {type: string}}
    ConfigValue:
      type: object
      required: [name, value, recommended_values, errors, visible]
      properties:
        name: {type: string}
        value: {type: [string, "null"]}
        recommended_values: {type: array, items: {type: string}}
        errors: {type: array, items: {type: string}}
        visible: {type: boolean}
      additionalProperties: false
