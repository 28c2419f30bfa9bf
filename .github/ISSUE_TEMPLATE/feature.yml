name: Feature request
description: Something that you cannot do yet
labels: [enhancement]
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to do?
      description: Describe the task, and how you solve it today.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What could it look like?
      description: A call, a command or a request. If another system does this well, name it.
