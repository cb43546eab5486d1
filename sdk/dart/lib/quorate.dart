/// A client of Quorate's HTTP API, and an offline verifier of its decisions.
library;

export 'src/client.dart';
export 'src/errors.dart' hide badResponse;
export 'src/json.dart' show Json;
export 'src/models.dart';
export 'src/verifier.dart' hide isBallotOf;
