name: Proposal
description: A missing feature, or a page of the manual that is unclear.
labels: [enhancement]
body:
  - type: textarea
    id: task
    attributes:
      label: What are you trying to do?
      description: Describe the task, and where the product or the manual stops you.
    validations:
      required: true
  - type: textarea
    id: change
    attributes:
      label: Which change would help?
      description: Mention what you do instead today. Released programs and their data must keep working.
