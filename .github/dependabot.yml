# One pull request a week for each ecosystem. A release waits for a week, in which a faulty one is usually withdrawn.
version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /tests/sim]
    schedule: {interval: weekly}
    cooldown: {default-days: 7}
    # A higher requirement would bind the users of the SDK, so it is raised by hand.
    versioning-strategy: lockfile-only
    # See docs/design/builds.md.
    ignore: [{dependency-name: idna_adapter}]
    groups:
      crates: {patterns: ["*"]}

  - package-ecosystem: gomod
    directories: [/client/go, /examples/controller, /tests/bench/generators/go, /tests/sdks/go, /tests/sim/porcupine]
    schedule: {interval: weekly}
    cooldown: {default-days: 7}
    groups:
      modules: {patterns: ["*"]}

  - package-ecosystem: pip
    directories: [/site, /tests]
    schedule: {interval: weekly}
    cooldown: {default-days: 7}
    versioning-strategy: increase-if-necessary
    groups:
      python: {patterns: ["*"]}

  - package-ecosystem: maven
    directory: /client/java
    schedule: {interval: weekly}
    cooldown: {default-days: 7}
    groups:
      maven: {patterns: ["*"]}

  - package-ecosystem: npm
    directories: [/client/typescript, /examples/node, /tests/openapi]
    schedule: {interval: weekly}
    cooldown: {default-days: 7}
    groups:
      npm: {patterns: ["*"]}

  - package-ecosystem: github-actions
    directories: [/, /.github/actions/*]
    schedule: {interval: weekly}
    cooldown: {default-days: 7}
    groups:
      actions: {patterns: ["*"]}
