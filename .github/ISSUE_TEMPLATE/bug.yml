name: Bug report
description: Something does not work as the manual says
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Report vulnerabilities privately, as SECURITY.md says. Remove tokens and keys from what you paste.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the error's code and message.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can it be reproduced?
      description: Commands, a short program, or the seed of a simulation.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Of Cordwood (`cordwood --version`), Node and the operating system.
    validations:
      required: true
  - type: textarea
    id: cluster
    attributes:
      label: State of the cluster
      description: The output of `cordwood status` and `cordwood explain`, and the last lines of each node's log.
      render: text
