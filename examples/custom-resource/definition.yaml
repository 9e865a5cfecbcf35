# A kind of your own, Backup, with a schema, defaults, a validation rule and columns for kubectl.
# The cluster validates and stores its objects; acting on them is the job of a controller that you write.
#   kubectl apply -f examples/custom-resource/definition.yaml
#   kubectl wait crd/backups.example.com --for=condition=Established
# Continue with backup.yaml.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: backups.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Backup, plural: backups, singular: backup}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Database, type: string, jsonPath: .spec.database}
        - {name: Schedule, type: string, jsonPath: .spec.schedule}
        - {name: Keep, type: integer, jsonPath: .spec.keep}
        - {name: Last, type: date, jsonPath: .status.lastBackupTime}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [database, schedule]
              properties:
                database:
                  description: Name of the database's Service.
                  type: string
                  maxLength: 63
                  x-kubernetes-validations:
                    - {rule: self == oldSelf, message: database is immutable}
                schedule:
                  type: string
                  enum: [Hourly, Daily, Weekly]
                keep:
                  description: Number of backups to keep.
                  type: integer
                  minimum: 1
                  default: 7
            status:
              type: object
              properties:
                lastBackupTime: {type: string, format: date-time}
