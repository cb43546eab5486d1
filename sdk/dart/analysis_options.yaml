analyzer:
  language:
    strict-casts: true
    strict-inference: true
    strict-raw-types: true
formatter:
  page_width: 100
linter:
  rules:
    - always_declare_return_types
    - avoid_dynamic_calls
    - await_only_futures
    - cancel_subscriptions
    - collection_methods_unrelated_type
    - comment_references
    - directives_ordering
    - empty_catches
    - only_throw_errors
    - prefer_final_locals
    - unawaited_futures
    - unrelated_type_equality_checks
