apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: greetings.example.com
spec:
  group: example.com
  names: {kind: Greeting, plural: greetings}
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Message, type: string, jsonPath: .status.message}
        - {name: Pod, type: string, jsonPath: .status.reconciledBy}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [recipient]
              properties:
                recipient: {type: string}
                workSeconds: {type: integer, format: int32, minimum: 0, maximum: 3600}
            status:
              type: object
              properties:
                message: {type: string}
                reconciledBy: {type: string}
                observedGeneration: {type: integer, format: int64}
