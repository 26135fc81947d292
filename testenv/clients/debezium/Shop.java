import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigInteger;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/** Collects the notes of each customer's orders in a window and a session, and joins them with payments. */
public class Shop {
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("application.id", "shop-app");
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        config.put("group.instance.id", "only");
        config.put("commit.interval.ms", "100");
        config.put("default.key.serde", Serdes.LongSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        Duration span = Duration.ofDays(3650);
        Reducer<String> append = (a, b) -> a + " " + b;
        StreamsBuilder builder = new StreamsBuilder();
        KStream<Long, String> orders = notes(builder, "orders");
        var customers = orders.groupByKey(Grouped.with(Serdes.Long(), Serdes.String()));
        var windows = customers.windowedBy(TimeWindows.ofSizeWithNoGrace(span)).reduce(append);
        windows.toStream().to("shop-windows");
        windows.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()));
        customers.windowedBy(SessionWindows.ofInactivityGapWithNoGrace(span)).reduce(append)
            .toStream().to("shop-sessions", Produced.keySerde(WindowedSerdes.sessionWindowedSerdeFrom(Long.class)));
        orders.leftJoin(notes(builder, "payments"), (a, b) -> a + " " + b, JoinWindows.ofTimeDifferenceWithNoGrace(span))
            .to("shop-paid");
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }

    static KStream<Long, String> notes(StreamsBuilder builder, String table) {
        return builder.stream("shop.public." + table, Consumed.with(Serdes.String(), Serdes.String()))
            .flatMap((key, event) -> noteOf(event))
            .repartition();
    }

    static List<KeyValue<Long, String>> noteOf(String event) {
        try {
            JsonNode row = new ObjectMapper().readTree(event == null ? "{}" : event).at("/payload/after");
            if (!row.isObject()) {
                return List.of();
            }
            long customer = new BigInteger(row.get("customer_id").binaryValue()).longValue();
            return List.of(KeyValue.pair(customer, row.get("note").asText()));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
