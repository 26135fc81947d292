import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;

/** Sums each customer's orders, exactly once. The arguments are a broker's address and a state directory. */
public class Totals {
    private static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("application.id", "shop");
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("statestore.cache.max.bytes", "0"); // writes every new sum
        config.put("session.timeout.ms", "10000");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("orders")
            .map((id, order) -> centsByCustomer(order))
            .groupByKey(Grouped.as("by-customer"))
            .reduce((sum, cents) -> Long.toString(Long.parseLong(sum) + Long.parseLong(cents)), Materialized.as("sums"))
            .toStream()
            .to("totals");
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }

    private static KeyValue<String, String> centsByCustomer(String order) {
        try {
            JsonNode fields = JSON.readTree(order);
            return KeyValue.pair(fields.get("customer").asText(), fields.get("cents").asText());
        } catch (JsonProcessingException e) {
            throw new IllegalArgumentException("the order is not JSON", e);
        }
    }
}
