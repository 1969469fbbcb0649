# Three copies of an application and one Coterie sidecar, for development. See docs/guides/development.md.
services:
  coterie:
    image: localhost/coterie:0.2.0
    pull_policy: never # `make image` builds it
    command: [dev, --address, 0.0.0.0, --dir, /data]
    environment:
      COTERIE_TOKEN: ${COTERIE_TOKEN:?set it to any secret}
    ports: ["127.0.0.1:7300:7300"]
    volumes: ["data:/data"]
  app:
    image: localhost/coterie:0.2.0 # replace these three lines with your application
    pull_policy: never
    entrypoint: [/worker]
    deploy: {replicas: 3}
    environment:
      COTERIE_ENDPOINT: http://coterie:7300
      COTERIE_TOKEN: ${COTERIE_TOKEN}
volumes:
  data:
